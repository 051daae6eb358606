/* What a service manager is told (sd_notify(3)): that the server is ready, that
 * it stops, and that its loop still turns.  Without NOTIFY_SOCKET nothing is.
 */
#ifndef CMD_SERVER_SYSTEMD_H
#define CMD_SERVER_SYSTEMD_H

#include <sys/types.h>

#include "lib/net/loop.h"

struct notify;

/* Reads NOTIFY_SOCKET, WATCHDOG_USEC and WATCHDOG_PID.  NULL: nobody listens.
 * Where the socket cannot be used a warning says so. */
struct notify *notify_new(struct loop *l);
void notify_ready(struct notify *n); /* NULL is fine for all of these */
/* Ready, though the member has not rejoined.  The status text says so until
 * notify_ready() or notify_successor(); the package's postinst waits on it. */
void notify_stale(struct notify *n);
void notify_stopping(struct notify *n);
/* Without one of these: that this process is alive, or that another is the
 * service from now on. */
void notify_alive(void);
void notify_successor(pid_t pid);
void notify_free(struct notify *n);

#endif
