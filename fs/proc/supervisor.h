/* Recognizes the processes that run under `keelfs lock --fence`. They descend
 * from its supervisor (cmd/common/job.h), whose timer expires shortly before
 * the lock's lease can. */
#ifndef FS_PROC_SUPERVISOR_H
#define FS_PROC_SUPERVISOR_H

#include <stdint.h>

/* The name of such a supervisor, and its descriptor of the timer. */
#define FS_SUPERVISOR_NAME     "fence"
#define FS_SUPERVISOR_TIMER_FD 1

/* Returns the nearest such ancestor of the thread, or 0. */
uint32_t fs_supervisor_of(uint32_t thread);
/* Returns the time left on its timer, or -1 if it has ended or is hidden. */
int64_t fs_supervisor_left_ns(uint32_t supervisor);

#endif
