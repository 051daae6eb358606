/* Pauses and continues a mount's lock holders on a thread, because moving a
 * thousand processes between cgroups would hold up the event loop. The thread
 * runs one task at a time, and ends with it. kill.c gives the tasks. */
#ifndef FS_LOCK_PAUSER_H
#define FS_LOCK_PAUSER_H

#include "fs/lock/victims.h"

/* Returns true while a task runs; meanwhile, call no other function here but
 * fs_pauser_wait() and fs_pauser_abandon(). Once the task has ended, this logs
 * the holders that it has paused. */
bool fs_pauser_is_busy(struct fs *fs);
/* Blocks, so it is only for the start and the end of a process. */
void fs_pauser_wait(struct fs *fs);

bool fs_pauser_has_any(struct fs *fs);
/* Whether the last task has found every holder paused already. */
bool fs_pauser_is_settled(struct fs *fs);

/* Each of these starts a task, which calls its counterpart in fs/proc/pause.h.
 * Pausing and adopting take the contents of `victims`, and leave it empty. */
void fs_pauser_pause(struct fs *fs, struct fs_victims *victims);
void fs_pauser_adopt(struct fs *fs, struct fs_victims *victims);
void fs_pauser_check(struct fs *fs);
void fs_pauser_resume(struct fs *fs);

/* Leaves the holders paused, and frees the pauser. */
void fs_pauser_abandon(struct fs *fs);

#endif
