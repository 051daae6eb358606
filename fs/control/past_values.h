/* The values of the open files in .keelfs/at. Equal values are in memory once
 * (fs-F37), and count against the share of the user that opened them first. */
#ifndef FS_CONTROL_PAST_VALUES_H
#define FS_CONTROL_PAST_VALUES_H

#include "fs/core/internal.h"
#include "lib/base/payload.h"

struct fs_past_value {
    struct hmap_node node; /* in fs_vnodes.values */
    struct payload *payload;
    size_t files;
    uint32_t uid;
};

/* Returns a new reference, or NULL if the user's share has no room. */
struct fs_past_value *fs_past_value_take(struct fs *fs, uint32_t uid,
                                         struct bytes value);
/* The same for a handover. It never fails, and counts the value as root's. */
struct fs_past_value *fs_past_value_restore(struct fs *fs, struct bytes value);
void fs_past_value_drop(struct fs *fs, struct fs_past_value *v); /* or NULL */

#endif
