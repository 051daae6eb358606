/* The ordinary ways to be ended: a key at the terminal, the terminal that goes
 * away, a service manager, a limit.  They all stop the server in the same way.
 *
 * What belongs to one end often comes as several signals within a moment (to
 * the process and its group, SIGTERM and then SIGHUP).  After that moment
 * another one ends the process at once, even while the loop is stuck. */
#ifndef CMD_COMMON_SIGNALS_H
#define CMD_COMMON_SIGNALS_H

#include "lib/net/loop.h"

/* fire(arg, signal) on the loop, once.  at_once() is called from a signal's
 * handler before the process ends at once: it may do what such handlers may.
 * SIGPIPE and SIGXFSZ are ignored: they end nothing, a write fails.  Once in a
 * process.
 *   ST_TOO_MANY, ...  no descriptors                                         */
enum status signals_watch(struct loop *l, void (*fire)(void *arg, int signal),
                          void *arg, void (*at_once)(void),
                          struct fault *reterr) MUST_USE;
void signals_unwatch(void);

/* This one ends nothing any more: fire() is called with it each time. */
void signals_keep(int number);
/* Whether one of the others has come. */
bool signals_came(void);

#endif
