/* Replies to a LOOKUP that has found a directory. */
#ifndef FS_OPS_LOOKUP_DIRECTORY_H
#define FS_OPS_LOOKUP_DIRECTORY_H

#include "fs/core/call.h"

/* How often, and how long, a thread's system call is waited for. */
#define FS_SIGHTS_MAX 5

/* How long replays give way to a repeated walk, and how long that waits for the
 * locks that failed the first. */
#define FS_YIELD_NS 100000000LL
#define FS_SIGHT_NS 1000000

/* Replies, or has the look-up repeated. */
void fs_lookup_reply_directory(struct fs_call *c, struct fs_node *n);
/* Replies EACCES, whatever has the name. */
void fs_lookup_deny(struct fs_call *c);
/* True: the link is a detour, and the READLINK is or will be answered. */
bool fs_lookup_reads_detour(fuse_req_t req, struct fs_node *link);

#endif
