/* A member whose volume is empty waits until it is told to create the cluster
 * or to join it. It never decides that by itself: it cannot tell a new
 * installation from the loss of its volume.
 *
 *   waiting --"create", or `cluster restore`--> inviting --> serving
 *   waiting --"join"--> joining --> serving
 *
 * Each state is a file in etc/setup, so the process may be killed at any time.
 * The commands `init`, `join` and `restore` do the work, as child processes. */
#ifndef CMD_SETUP_CONTAINER_WAITING_MEMBER_H
#define CMD_SETUP_CONTAINER_WAITING_MEMBER_H

#include "cmd/setup/container/roster.h"

/* Returns once the machine has a member's settings. */
void waiting_run(const struct machine *m);
/* If this member has just created or restored the cluster, gives each other
 * member a join token. Call it before the server starts. */
void waiting_finish(const struct machine *m);

/* Restores the backup on standard input, which may follow a line with the
 * recovery key, for the process in waiting_run(). Returns the exit status. */
int waiting_restore(const struct machine *m, const struct roster *r,
                    int64_t bump_revision);

#endif
