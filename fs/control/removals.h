/* The last permissions of private names that were deleted or replaced.
 *
 * Only a hash of each name is kept, so a collision denies access. A directory's
 * name ends in '/'. */
#ifndef FS_CONTROL_REMOVALS_H
#define FS_CONTROL_REMOVALS_H

#include "fs/control/line_filter.h"

/* Beyond this number, the oldest removals are forgotten. */
#define FS_REMOVALS_MAX ((size_t)1 << 20)

/* Adds the component at `at` to the hash, and returns the component's end.
 * Hashing incrementally yields the hashes of all ancestors at no extra cost. */
size_t fs_hash_component(struct bytes name, size_t at, uint64_t *hash);

/* A zeroed struct has none. */
struct fs_removals {
    struct fs_removal *ring; /* removal N is at N % FS_REMOVALS_MAX */
    uint64_t *buckets;       /* the number of each one's newest removal */
    uint64_t count;          /* they are numbered from 1 */
    size_t capacity;
    int64_t forgotten; /* removals up to this revision may be missing */
};
void fs_removals_clear(struct fs_removals *r);

/* Notes the name that the event removes, if it was private. The watch must have
 * prev_kv. */
void fs_removals_add(struct fs_removals *r, const struct fs *fs,
                     const struct kv_event *e);

struct fs_removals_query {
    const struct fs *fs;
    const struct fs_reader *reader;
    int want; /* for the name itself, as in access(2) */
};
/* Whether the name, or a directory above it, denied the access when it was
 * removed at a revision in (after, last]. */
bool fs_removals_deny(const struct fs_removals *r,
                      const struct fs_removals_query *q, struct bytes name,
                      int64_t after, int64_t last);

#endif
