/* Applies the marks of lib/kv/role_keys.h to the directories of a mount. */
#ifndef FS_CORE_ACCESS_ROLE_PATHS_H
#define FS_CORE_ACCESS_ROLE_PATHS_H

#include "fs/core/inode.h"
#include "lib/kv/role_keys.h"

/* What the directories above the key say now, including the key itself if it is
 * a directory's. */
struct role_path fs_role_path(const struct fs *fs, struct bytes key);

/* Marks the record of the directory `key` (with its slash), which gets its
 * first mode. Whoever creates a directory with a mode must call this. It sets
 * no mark below a directory whose mode is from release 0.12.0, because that
 * mode has opened all later keys. r->others may then borrow from `storage`,
 * which must be empty. */
void fs_role_mark_directory(const struct fs *fs, struct bytes key,
                            struct fs_record *r, struct buf *storage);

#endif
