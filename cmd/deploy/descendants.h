/* Keeps hold of all processes that a command starts, including those that leave
 * its process group or session, so that they can be ended together. */
#ifndef CMD_DEPLOY_DESCENDANTS_H
#define CMD_DEPLOY_DESCENDANTS_H

#include <sys/types.h>

/* Call this in a new child of `parent`. It forks, and returns only in the
 * second child. The calling process stays as its supervisor, and ends with its
 * status. At SIGTERM, or when `parent` dies, the supervisor first kills all its
 * descendants. Processes that a finished command leaves behind keep running. */
void descendants_supervise(pid_t parent);
/* Makes a supervisor kill its descendants, and reaps it. This waits only
 * briefly, because a process may be stuck in the kernel. */
void descendants_kill(pid_t supervisor);

#endif
