/* Sends reads before they are needed, so that they share one round trip.
 *
 * Until prefetch_drop(), an equal request of the session gets the prefetched
 * response. So prefetch only reads of a fixed revision, or those whose result
 * may be that old. A read that has failed is sent again in the usual way, which
 * also reports the error. */
#ifndef CMD_CTL_PREFETCH_H
#define CMD_CTL_PREFETCH_H

#include "lib/base/bytes.h"
#include "lib/proto/rpc.pb-c.h"

/* Callers prefetch for at most this many keys, and this many bytes of values,
 * at a time. */
#define PREFETCH_KEYS  1024
#define PREFETCH_BYTES ((uint64_t)1 << 20)
/* The size to assume for a value on stock etcd, which does not report sizes. */
#define PREFETCH_UNKNOWN_BYTES (PREFETCH_BYTES / 64)

/* Reads that are dropped together. Zeroed, it is empty. */
struct prefetch {
    struct prefetched_read *reads;
};

void prefetch_range(struct prefetch *p, Etcdserverpb__RangeRequest request);
void prefetch_drop(struct prefetch *p);
#define scoped_prefetch __attribute__((cleanup(prefetch_drop))) struct prefetch

/* For the session: returns the call of this encoded request, or NULL. */
struct channel_call *prefetch_find(const char *path, struct bytes request);

#endif
