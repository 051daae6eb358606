/* Shows `keelfs locks` the processes that wait on the holder's own mount.
 *
 * While no other mount has a record of a file, its waiters need no place in the
 * cluster's queue, and grant.c does not record them. They are added to the
 * record all the same, but only for display: late, and in a form on which no
 * other mount acts (fs-L15). */
#ifndef FS_LOCK_LOCAL_WAITERS_H
#define FS_LOCK_LOCAL_WAITERS_H

#include "fs/lock/state.h"

/* Changes whenever such a waiter comes or goes, and is 0 if there is none. */
uint64_t fs_local_waiters_digest(const struct fs_locked *l);
/* Adds the earliest of them to a record that has no waiters. */
void fs_local_waiters_add(const struct fs_locked *l, struct fs_lock_record *to);

#endif
