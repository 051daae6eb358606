/* Keeps programs from using shared memory whose latest changes were lost.
 *
 * The users of shared memory hold a shared lock on its file. A program that
 * finds no such lock initializes the memory, and one that finds a lock joins:
 * it trusts the memory. That is safe on one machine, where a power cut ends all
 * users together. Here a joiner can outlive the machine that had the pages.
 *
 * So a program cannot wait to join another mount's memory, or join because of a
 * lock that it saw before a loss (fs-M12). If it got its lock before that mount
 * mapped the file, its own mount adds a guard to its lock record (fs-M13). The
 * guard is removed if the mapping lock is released in order. Otherwise the
 * guard becomes exclusive, and blocks all mappings and new locks until the
 * joiners have left. */
#ifndef FS_LOCK_JOINERS_H
#define FS_LOCK_JOINERS_H

#include "fs/lock/state.h"

/* Records that a non-blocking request for `lock` has arrived. */
void fs_joiners_note_attempt(struct fs_handle *h, const struct fs_lock *lock,
                             uint32_t thread);
/* Records the outcome of a program's request to take or test a lock. */
void fs_joiners_note_result(const struct fs_lock_request *a);
/* Returns the errno with which the request must fail, or 0. `l` may be NULL. */
int fs_joiners_refuse(const struct fs_locked *l,
                      const struct fs_lock_request *a);
/* Called when a mapping of the file may have lost changes. Fails the next
 * shared request of each program that has seen a lock on it. */
void fs_joiners_distrust(const struct fs_locked *l);

/* Returns the guard that blocks this mount's requests, or NULL. `own` holds
 * this mount's locks. */
const struct fs_lock *fs_joiners_blocker(const struct fs_locked *l,
                                         const struct fs_lock_table *own);
/* Adds or removes this mount's guard, or makes it exclusive. */
void fs_joiners_update(struct fs_locked *l);
/* Called when this mount has released its mapping lock after losing changes. */
void fs_joiners_lose(struct fs_locked *l);
/* Called when another mount's locks have changed from `before` to `after`. */
void fs_joiners_note_change(struct fs_locked *l,
                            const struct fs_lock_table *before,
                            const struct fs_lock_table *after);
/* Called when another mount's record with the locks `held` was deleted. */
void fs_joiners_note_end(struct fs_locked *l, const struct fs_lock_table *held);

#endif
