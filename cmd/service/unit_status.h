/* Keeps the status text of a long-running command's systemd unit current.
 * `keelfs status` reads it (cmd/status/services.h), and so can every user. */
#ifndef CMD_SERVICE_UNIT_STATUS_H
#define CMD_SERVICE_UNIT_STATUS_H

#include "client/client.h"
#include "cmd/common/systemd.h"
#include "lib/base/buf.h"

struct unit_status {
    /* Appends the command's own state, such as UNIT_FAILING and a cause.
     * Returns the error of a request that it is retrying, or "". A lasting
     * error or outage is shown in place of that state. */
    const char *(*describe)(struct unit_status *s, struct buf *to);

    /* The fields below are private to unit_status.c. */
    const struct client *client;
    struct loop_timer *timer;
    int64_t began_ns;
    int64_t worked_ns; /* when the cluster was last usable, or 0 */
    struct buf shown;
};

/* Updates the text every second while the loop runs. Without systemd, these
 * functions do nothing. */
void unit_status_start(struct unit_status *s, struct loop *loop,
                       const struct client *client);
/* Updates it now. */
void unit_status_update(struct unit_status *s);
void unit_status_stop(struct unit_status *s);

#endif
