/* Handles the ordinary termination signals, which come from the keyboard, a
 * closed terminal, a service manager or a resource limit. All of them stop the
 * server in the same way.
 *
 * One request to stop often arrives as several signals in quick succession (to
 * the process and to its group, or SIGTERM and then SIGHUP). A further signal
 * more than a second later ends the process at once, even if the loop is
 * stuck. */
#ifndef CMD_COMMON_SIGNALS_H
#define CMD_COMMON_SIGNALS_H

#include "lib/net/loop.h"

/* Calls fire(arg, signal) on the loop for the first termination signal.
 * at_once() runs in a signal handler just before an immediate exit, so it must
 * be async-signal-safe. SIGPIPE and SIGXFSZ are ignored, so that the write
 * fails instead. Call this once per process.
 *   ST_TOO_MANY, ...  no file descriptors are available */
enum status signals_watch(struct loop *l, void (*fire)(void *arg, int signal),
                          void *arg, void (*at_once)(void),
                          struct fault *reterr) MUST_USE;
void signals_unwatch(void);

/* Makes this signal non-terminating: fire() is called each time it arrives. */
void signals_keep(int number);
/* Returns true if a termination signal has arrived. */
bool signals_came(void);
/* Returns the first termination signal, or 0. */
int signals_first(void);

#endif
