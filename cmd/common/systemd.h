/* Notifies a service manager (sd_notify(3)) that the server is ready, that it
 * is stopping, and that its event loop is alive. Without NOTIFY_SOCKET, nothing
 * is sent. */
#ifndef CMD_COMMON_SYSTEMD_H
#define CMD_COMMON_SYSTEMD_H

#include <sys/types.h>

#include "lib/net/loop.h"

/* The status texts that `keelfs status` understands. A cause follows the first
 * three, and the others are those of an election. */
#define UNIT_WAITING     "Waiting: "
#define UNIT_FAILING     "Failing: "
#define UNIT_UNREACHABLE UNIT_FAILING "the cluster cannot be reached: "
#define UNIT_CONNECTING  "Connecting"
#define UNIT_QUEUED      "Waiting for the lock"
#define UNIT_LEADING     "Leading"
#define UNIT_PAUSING     "Pausing after a failure"
#define UNIT_WORKING     "Working" /* a registration or a rendered file */
#define UNIT_INCOMPLETE  UNIT_WORKING ", but leaves out " /* before keys */
#define UNIT_UNHEALTHY   "its service is unhealthy" /* after UNIT_FAILING */
#define UNIT_UNCHECKED                                                         \
    "its health check has not passed"                /* after UNIT_WAITING */
#define UNIT_REDEPLOY " is missing; deploy it again" /* after a path */

/* Opening this file tells cmd/status/reporter.c that a status text is new. */
#define REPORTER_WAKE "/run/keelfs-report/wake"

struct notify;

/* Reads NOTIFY_SOCKET, WATCHDOG_USEC and WATCHDOG_PID. Returns NULL if there is
 * no service manager or, with a warning, if its socket is unusable. The other
 * functions accept NULL. */
struct notify *notify_new(struct loop *l);
void notify_ready(struct notify *n);
/* Reports that the server is ready although the member has not rejoined its
 * cluster, and sets a status text that says so. notify_ready() or
 * notify_successor() clears the text; the package's postinst script waits for
 * that. */
void notify_stale(struct notify *n);
void notify_stopping(struct notify *n);
/* The next two functions work without a struct notify. notify_alive() pings the
 * watchdog. notify_successor() makes `pid` the service's main process. */
void notify_alive(void);
void notify_successor(pid_t pid);
/* Sends any notification text, and attaches the descriptor unless it is -1. It
 * needs no struct notify. */
bool notify_with_fd(const char *text, int fd);
void notify_free(struct notify *n);

#endif
