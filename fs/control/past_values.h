/* The values of the open files in .keelfs/at. Equal values are in memory once
 * (fs-F37), and count against the share of the user that opened them first.
 *
 * A large value is read from the store in parts, so that no iteration of the
 * event loop handles all of it. */
#ifndef FS_CONTROL_PAST_VALUES_H
#define FS_CONTROL_PAST_VALUES_H

#include "fs/control/vnode.h"
#include "lib/base/payload.h"

/* For kv_range_spec.value_max. A remote mount gets this much in one response.
 */
#define FS_VALUE_PART_MAX (256U << 10)

/* Returns the bytes of the result's only item from `offset` on. A store that
 * knows no parts returns the whole value. */
struct bytes fs_value_part(const struct kv_range_result *r, uint64_t offset);

struct fs_past_value {
    struct hmap_node node; /* in fs_vnodes.values */
    struct payload *payload;
    uint32_t sum;  /* CRC-32C of the whole value */
    size_t filled; /* bytes of the payload that have arrived */
    size_t files;
    struct fs_held_memory held;
};

/* Returns a new reference to a value with this size and sum, which is probably
 * the wanted one, or NULL if the user's share has no room. The caller must pass
 * all of its bytes to fs_past_value_fill(). Without `may_share`, the value is a
 * new one. */
struct fs_past_value *fs_past_value_take(struct fs *fs, uint32_t uid,
                                         size_t size, uint32_t sum,
                                         bool may_share);
/* Adds the caller's next part. Returns false if the value has other bytes
 * there. */
bool fs_past_value_fill(struct fs_past_value *v, size_t offset,
                        struct bytes part);
/* Returns a reference to a whole value, for a handover. It never fails, and
 * counts the value as root's. */
struct fs_past_value *fs_past_value_restore(struct fs *fs, struct bytes value);
void fs_past_value_drop(struct fs *fs, struct fs_past_value *v); /* or NULL */

#endif
