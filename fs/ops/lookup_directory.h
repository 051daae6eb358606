/* Replies to a LOOKUP that has found a directory. */
#ifndef FS_OPS_LOOKUP_DIRECTORY_H
#define FS_OPS_LOOKUP_DIRECTORY_H

#include "fs/core/call.h"

/* How many times a look-up is retried, FS_SIGHT_NS apart, until /proc shows the
 * caller's system call. */
#define FS_SIGHTS_MAX 5

/* A path walk fails with ESTALE if the kernel cannot get the locks to move a
 * renamed directory's dentry. The kernel then repeats the walk. Replays pause
 * for this long to let the second walk succeed, and that walk waits at most
 * this long for the locks. */
#define FS_YIELD_NS 100000000LL
#define FS_SIGHT_NS 1000000

/* Replies, or schedules a retry of the look-up. */
void fs_lookup_reply_directory(struct fs_call *c, struct fs_node *n);
/* Replies EACCES, whether the name is a file or a directory. */
void fs_lookup_deny(struct fs_call *c);
/* Returns true if the mount made up this symbolic link to delay a path walk
 * (see lookup_directory.c). It then replies to the READLINK, now or later. */
bool fs_lookup_reads_detour(fuse_req_t req, struct fs_node *link);

#endif
