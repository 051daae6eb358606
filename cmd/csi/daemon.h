/* The start of this folder's long-running commands. Failures end the process.
 */
#ifndef CMD_CSI_DAEMON_H
#define CMD_CSI_DAEMON_H

#include "cmd/flags/args.h"
#include "lib/base/time_units.h"
#include "lib/net/loop.h"

void daemon_check(enum status st, const struct fault *why);
/* Returns the flag --timeout. */
int64_t daemon_timeout_ns(const struct args *a);

/* Returns a loop that calls on_signal() for SIGCHLD and for the first
 * termination signal. */
struct loop *daemon_begin(void (*on_signal)(void *arg, int signal), void *arg);
void daemon_end(struct loop *loop);

void daemon_make_directory(const char *dir);
/* Creates the directory if necessary, and locks it until the process exits.
 * It waits for the lock, so that in an upgrade the new process can start before
 * the old one stops. A termination signal meanwhile ends the process. */
void daemon_lock(const char *dir);

#endif
