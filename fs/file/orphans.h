/* Orphans: files that have lost their name and that the kernel still holds, by
 * a bind mount or an O_PATH descriptor. They can be opened for reading, so
 * their last value is fetched before a compaction removes it, and kept in
 * fs_node.last_value until the kernel forgets them. */
#ifndef FS_FILE_ORPHANS_H
#define FS_FILE_ORPHANS_H

#include "fs/core/inode.h"

/* The file has just lost its name. */
void fs_orphan_add(struct fs *fs, struct fs_node *n);
/* The node, orphan or not, is about to be freed. */
void fs_orphan_forget(struct fs *fs, struct fs_node *n);
/* When the mount closes, and after its nodes were freed. */
void fs_orphans_stop(struct fs *fs);
void fs_orphans_free(struct fs *fs);

#endif
