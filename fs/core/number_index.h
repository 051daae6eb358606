/* An index from inode numbers to keys, for open_by_handle_at(2).
 *
 * The store has no such index. A mount starts one when the kernel first asks
 * for an inode that the mount has forgotten. Each such request indexes more
 * keys, starting where the previous request stopped. A watch keeps the index
 * current. */
#ifndef FS_CORE_NUMBER_INDEX_H
#define FS_CORE_NUMBER_INDEX_H

#include "fs/core/call.h"

/* Returns the key of a file, or the prefix of a directory, for which the kernel
 * may have been given this ID. The result is empty if none is indexed. */
struct bytes fs_number_index_find(const struct fs *fs, fuse_ino_t id);
/* Indexes more keys, and then calls `next` or ends the call with an error.
 * Returns false, and does nothing, if all keys are indexed. */
bool fs_number_index_grows(struct fs_call *c, fs_step *next);
void fs_number_index_free(struct fs *fs);

#endif
