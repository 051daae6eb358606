/* The values of the open files in .keelfs/at, and the large values that change
 * logs are writing. Equal values are in memory once (fs-F37), and count against
 * the share of the user that read them first.
 *
 * A large value is read from the store in parts, so that no iteration of the
 * event loop handles all of it. */
#ifndef FS_CONTROL_PAST_VALUES_H
#define FS_CONTROL_PAST_VALUES_H

#include "fs/control/vnode.h"
#include "lib/base/payload.h"

/* For kv_range_spec.value_max. A remote mount gets this much in one response,
 * or more if that saves round trips (client/value.c). */
#define FS_VALUE_PART_MAX (256U << 10)

struct fs_past_value {
    struct hmap_node node; /* in fs_vnodes.values */
    struct payload *payload;
    uint32_t sum;  /* CRC-32C of the whole value */
    size_t filled; /* bytes of the payload that have arrived */
    size_t files;
    struct fs_held_memory held;
};

/* One reader's progress with a value. A zeroed struct is at the start. */
struct fs_past_fetch {
    struct fs_past_value *value; /* a reference; NULL before the first part */
    size_t offset;               /* of the next part */
    bool needs_own_copy; /* another value has the same size and checksum */
};
/* Takes the response to a read from f->offset on. Returns 0 or an errno, which
 * is ENOMEM if the user's share has no room for the value. */
int fs_past_fetch_add(struct fs *fs, struct fs_past_fetch *f, uint32_t uid,
                      const struct kv_range_result *r);
bool fs_past_fetch_is_done(const struct fs_past_fetch *f);
/* Drops the value, and returns to the start. */
void fs_past_fetch_reset(struct fs *fs, struct fs_past_fetch *f);

/* Returns a reference to a whole value, for a handover. It never fails, and
 * counts the value as root's. */
struct fs_past_value *fs_past_value_restore(struct fs *fs, struct bytes value);
void fs_past_value_drop(struct fs *fs, struct fs_past_value *v); /* or NULL */

#endif
