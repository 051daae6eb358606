/* Passes a file's lease on to the file that replaces it.
 *
 * Many programs save a file by removing it or renaming it to a backup, and then
 * creating the name again. The lease belongs to the name: if the same process
 * recreates the name soon, the new file gets the lease and the backup loses it,
 * in one transaction.
 *
 * A new name counts as a backup if it contains the old name. A file that is
 * renamed to any other name takes its lease along.
 *
 * Under a default TTL, it is the lack of a lease that is passed on. */
#ifndef FS_FILE_LEASE_INHERIT_H
#define FS_FILE_LEASE_INHERIT_H

#include "fs/core/call.h"

struct fs_inheritance;

/* Remembers the lease of the file c->target, which the call is about to remove
 * or to rename to c->other. */
void fs_inheritance_leave(struct fs_call *c);
/* Removes and returns the lease that fs_inheritance_leave() recorded for `key`
 * and the thread's process, or returns NULL. The caller owns the result. */
struct fs_inheritance *fs_inheritance_take(struct fs *fs, struct bytes key,
                                           uint32_t thread);
/* Attaches the inherited lease `b`, which may be NULL, to a new file. The
 * file's key gets the lease when it is first published. */
void fs_inheritance_attach(struct fs_node *n, struct fs_inheritance *b);
/* Gives a new file a lease that a program has chosen, or none if it is 0. */
void fs_inheritance_choose(struct fs_node *n, int64_t lease);
/* Whether `b`, which may be NULL, holds such a lease. */
bool fs_inheritance_is_own(const struct fs_inheritance *b);
/* Under a default TTL: whether `b`, which may be NULL, comes from a permanent
 * file. */
bool fs_inheritance_is_permanent(const struct fs_inheritance *b);
/* For a rename under a default TTL: whether c->other is a permanent file, or
 * was one until the calling process removed it. */
bool fs_inheritance_replaces_permanent(struct fs_call *c);
/* Attaches the lease to the new file's put. If the lease must be detached from
 * a backup, writes an operation for that to `ret` and returns 1; otherwise
 * returns 0. The operation points into `b`, which must outlive the request. */
size_t fs_inheritance_give(struct fs_inheritance *b, struct kv_put *put,
                           struct kv_op *ret);
/* Called when the lease has been attached, or has expired. */
void fs_inheritance_end(struct fs_inheritance *b);
void fs_inheritance_free(void *inheritance); /* accepts NULL */
void fs_inheritance_fini(struct fs *fs);

#endif
