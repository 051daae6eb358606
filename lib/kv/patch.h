/* Patches: a new value, expressed as ranges of the old value and new bytes.
 *
 * The new bytes are one string. The ranges are a list of three varints each:
 * the number of new bytes that come first, the number of old bytes that are
 * skipped, and the number of old bytes that are kept. The remaining new bytes
 * follow the last range. So ranges ascend and never overlap. */
#ifndef LIB_KV_PATCH_H
#define LIB_KV_PATCH_H

#include "lib/base/codec.h"

#define KV_PATCH_RANGES_MAX 4096u

/* A zeroed struct is empty. */
struct kv_patch {
    struct buf ranges;
    struct buf fresh; /* the new bytes */
    uint64_t kept;    /* the sum of the ranges' sizes */
    /* Where the last range ends, in the old value and in `fresh`. */
    uint64_t old_end, fresh_end;
};
/* Leaves the patch empty. */
void kv_patch_fini(struct kv_patch *p);
/* Adds a range behind the bytes that p->fresh has so far. It must not be empty,
 * or begin before the end of the previous range. */
void kv_patch_keep(struct kv_patch *p, uint64_t from, uint64_t size);

/* Fills the empty patch with the difference between two values. Returns false,
 * and leaves it empty, if they have too little in common. Finds changes,
 * insertions and deletions in linear time, but not blocks that changed places.
 */
bool kv_patch_find(struct bytes old, struct bytes value, struct kv_patch *ret);

struct kv_patch_range {
    uint64_t fresh; /* the number of new bytes before it */
    uint64_t from, size;
};
/* Replaces *range, which is zeroed at first, by the next range. Returns false
 * at the end, or with r->failed set if the list is malformed. */
bool kv_patch_next(struct reader *r, struct kv_patch_range *range);

struct kv_patch_sizes {
    uint64_t old, fresh, kept;
};
/* Whether the list is well-formed, has 1 to KV_PATCH_RANGES_MAX ranges, keeps
 * exactly `kept` bytes, and needs no more old or new bytes than there are. */
bool kv_patch_fits(struct bytes ranges, struct kv_patch_sizes sizes);
/* Appends the new value to `to`. The ranges must fit. */
void kv_patch_apply(struct bytes ranges, struct bytes old, struct bytes fresh,
                    struct buf *to);

#endif
