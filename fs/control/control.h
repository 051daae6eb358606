/* The control directory, .keelfs at the mount's root, as the router and the
 * session see it.  What is in it: fs/control/vnode.h. */
#ifndef FS_CONTROL_CONTROL_H
#define FS_CONTROL_CONTROL_H

#include "fs/core/inode.h"

/* For nodes of fs_control_has() and names of fs_control_is_name() only. */
extern const struct fuse_lowlevel_ops fs_control_operations;

/* Whether the name is the directory's, or would be in it. */
bool fs_control_is_name(fuse_ino_t parent, const char *name);
void fs_control_forget(struct fs *fs, fuse_ino_t id, uint64_t lookups);

/* Whether a handover needs the version FS_CARRY_LOG_LINES. */
bool fs_control_has_log_lines(const struct fs *fs);

void fs_control_init(struct fs *fs);
/* Stops the watches of open files. */
void fs_control_end(struct fs *fs);
/* Frees the table and what is still open. */
void fs_control_fini(struct fs *fs);

#endif
