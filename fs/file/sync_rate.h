/* Tells a descriptor that syncs constantly from one that saves now and then.
 * Readers wait only for the second kind (guarantee E2). */
#ifndef FS_FILE_SYNC_RATE_H
#define FS_FILE_SYNC_RATE_H

#include <stdint.h>

/* A pause is short up to this time plus twice that of the sync before it. */
#define FS_SYNC_PAUSE_NS INT64_C(50000000)

struct fs_sync_rate {
    int64_t short_until_ns;
    uint64_t short_pauses; /* in a row */
};

static inline void fs_sync_rate_note_sync(struct fs_sync_rate *r,
                                          int64_t began_ns, int64_t now_ns)
{
    r->short_until_ns = now_ns + 2 * (now_ns - began_ns) + FS_SYNC_PAUSE_NS;
}

/* Call it at the first edit after a publication. */
static inline void fs_sync_rate_note_edit(struct fs_sync_rate *r,
                                          int64_t now_ns)
{
    r->short_pauses = now_ns < r->short_until_ns ? r->short_pauses + 1 : 0;
}

/* One short pause is not enough, because a single save may sync twice. */
static inline bool fs_sync_rate_is_constant(const struct fs_sync_rate *r)
{
    return r->short_pauses > 1;
}

#endif
