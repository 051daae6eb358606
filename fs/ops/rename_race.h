/* Protects a local rename of names that another machine has just changed.
 *
 * The kernel decides two things from the inodes that it has for the two names,
 * and those may be out of date:
 *
 * If both are the same inode, it reports success without a request. So the
 * lookup of a file that the kernel may still have under its old name gets a
 * second inode.
 *
 * After a success, it moves the old name's inode to the new name, with the same
 * cache timeout. So if names are cached, a rename fails with ESTALE when its
 * source was moved, removed or replaced remotely, and the kernel's second walk
 * is not cached. */
#ifndef FS_OPS_RENAME_RACE_H
#define FS_OPS_RENAME_RACE_H

#include "fs/core/call.h"

/* Called when a lookup has found the file `n`. Returns true if it has replied
 * with a substitute inode for the same file, or has scheduled a retry. */
bool fs_rename_takes_lookup(struct fs_call *c, struct fs_node *n);
/* Whether the lookup may belong to the kernel's retry of a rename that failed
 * with ESTALE. */
bool fs_rename_is_repeated(const struct fs_call *c);
/* Continues with `next`, unless the rename must fail with ESTALE. */
void fs_rename_check_cached(struct fs_call *c, fs_step *next);

#endif
