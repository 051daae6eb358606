/* The file handles of name_to_handle_at(2).
 *
 * Such a handle holds an inode's ID. If the kernel has dropped that inode, it
 * sends a LOOKUP of "." with the ID as the parent. For a directory, LOOKUPs of
 * ".." follow until they reach one that it knows. */
#ifndef FS_OPS_EXPORT_H
#define FS_OPS_EXPORT_H

#include "fs/core/internal.h"

/* Whether the name is "." or "..". No path walk sends these. */
bool fs_export_is_name(const char *name);
/* The handler for a LOOKUP of "." or "..". The table has no other operation. */
extern const struct fuse_lowlevel_ops fs_export_operations;

/* Answers a request of the kernel's NFS server with EACCES and returns true,
 * unless the kernel checks this mount's modes. Without those checks the server
 * tells its clients that every user has access, and does not ask the mount. A
 * client would then show its cached files to all of its users. */
bool fs_export_refuses(struct fs *fs, struct bytes request);

#endif
