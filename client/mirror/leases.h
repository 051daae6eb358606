/* The range leases (lib/kv/range_lease.h) of a mirror: which range a read
 * needs, when to request its lease, and for how long.
 *
 * Each directory in the mount's root is one range, with everything below it.
 * The root's own entries are one more. Times come from CLOCK_BOOTTIME. */
#ifndef CLIENT_MIRROR_LEASES_H
#define CLIENT_MIRROR_LEASES_H

#include "lib/base/buf.h"
#include "lib/kv/kv.h"

#define MIRROR_LEASES_MAX 64

struct mirror;
struct mirror_request;

struct mirror_lease {
    struct buf directory; /* empty if this slot was never used */
    uint64_t epoch;       /* mirror.epoch when the lease was requested */
    int64_t revision;     /* the copy must have reached this revision */
    int64_t until_ns, duration_ns;
    int64_t retry_ns;  /* no lease is requested before this time */
    unsigned failures; /* consecutive requests without a usable lease */
};

struct mirror_leases {
    struct mirror_lease slots[MIRROR_LEASES_MAX];
    int64_t round_trip_ns; /* a low estimate; 0 before the first response */
    struct buf directory;  /* scratch space */
};

/* A read of the cluster's revision, with or without a request for a lease. */
struct mirror_lease_request {
    int64_t sent_ns;
    uint64_t epoch;
    struct buf directory;
};

void mirror_leases_fini(struct mirror_leases *l);

/* If a range lease covers the read now, returns the revision that the mirror
 * must reach before it serves the read. Otherwise returns 0. */
int64_t mirror_leased_revision(const struct mirror_request *req);
/* Returns true if the read names a file that has several hard links in the
 * copy. No lease covers such a file. */
bool mirror_reads_hard_link(const struct mirror_request *req);

/* Call this before `read` is sent on behalf of `req`. It adds a request for a
 * lease if one is useful. */
void mirror_lease_begin(const struct mirror_request *req,
                        struct mirror_lease_request *q, struct kv_range *read);
/* Records the result of the read, and frees the contents of `q`. */
void mirror_lease_end(struct mirror *m, struct mirror_lease_request *q,
                      const struct kv_range *read);

#endif
