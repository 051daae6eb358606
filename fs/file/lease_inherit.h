/* What a file leaves behind with its name.
 *
 * Programs that save a file rename the old one to a backup, or remove it, and
 * make its name again, each in its own way.  The lease belongs to the name:
 * when the same process makes it again soon, the new file gets the lease, and
 * the backup loses it, in one transaction.
 *
 * What is called after the file is a backup of it.  Any other name is one that
 * the file was moved to, with all it has.
 */
#ifndef FS_FILE_LEASE_INHERIT_H
#define FS_FILE_LEASE_INHERIT_H

#include "fs/core/call.h"

struct fs_behind;

/* The call is about to take the file c->target from its name; to c->other, or
 * for good. */
void fs_behind_leave(struct fs_call *c);
/* What there is for a thread that makes the name again: the caller's from now
 * on.  NULL: nothing. */
struct fs_behind *fs_behind_take(struct fs *fs, struct bytes key,
                                 uint32_t thread);
/* The new file takes `b`, which may be NULL, for its first publication. */
void fs_behind_inherit(struct fs_node *n, struct fs_behind *b);
/* The put, of the new file, attaches the lease; returns how many operations
 * take it from the backup: 0 or 1.  They refer to b until they are answered. */
size_t fs_behind_give(struct fs_behind *b, struct kv_put *put,
                      struct kv_op *ret);
/* The store says that the lease has ended: there is nothing to give. */
void fs_behind_end(struct fs_behind *b);
void fs_behind_free(void *behind); /* NULL is fine */
void fs_behind_fini(struct fs *fs);

#endif
