/* Keeps hold of all processes that a command starts, including those that leave
 * its process group or session, so that they can be ended together. */
#ifndef CMD_COMMON_DESCENDANTS_H
#define CMD_COMMON_DESCENDANTS_H

#include <sys/types.h>

/* Call this in a new child of `parent`. It forks, and returns only in the
 * second child. The calling process stays as its supervisor, and ends with its
 * status. At SIGTERM, or when `parent` dies, the supervisor first kills all its
 * descendants. Processes that a finished command leaves behind keep running. */
void descendants_supervise(void);
/* Like descendants_supervise(), for a command that must not outlive a deadline.
 * When the timerfd expires, the command gets SIGTERM, and `grace_ms` later all
 * descendants are killed. They are also killed when the command ends. SIGUSR1
 * makes the supervisor pass on SIGTERM. The command stays in the process group
 * of `parent`, and so keeps its terminal. */
void descendants_fence(pid_t parent, int timer, int grace_ms);
/* Kills all descendants of this process, which must be a subreaper. */
void descendants_kill_own(void);
/* Makes a supervisor kill its descendants, and reaps it. This waits only
 * briefly, because a process may be stuck in the kernel. */
void descendants_kill(pid_t supervisor);

#endif
