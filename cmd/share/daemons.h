/* The state of a share's daemons. */
#ifndef CMD_SHARE_DAEMONS_H
#define CMD_SHARE_DAEMONS_H

#include <sys/types.h>

#include "cmd/local/daemon_units.h"
#include "cmd/share/settings.h"

enum daemon_state {
    DAEMON_RUNNING,
    DAEMON_CHANGING, /* it is starting, reloading or stopping */
    DAEMON_DOWN,     /* it has failed, or a change has ended it */
    DAEMON_OFF       /* it was stopped on purpose, or waits for its timer */
};
/* `state` has the share's fields (state.h). */
enum daemon_state daemon_state_of(const struct unit *unit,
                                  const struct buf *state);
/* Some daemons end without an error if they cannot use their files. Given the
 * unit as it was before a change and as it is now, this records such an end in
 * `state`. The unit then counts as down until it is started again. */
void daemon_record_end(const struct unit *before, const struct unit *unit,
                       struct buf *state);
/* The automatic restarts of a failing daemon also count toward the start limit
 * of a socket that is part of it. Once that is reached, systemd shows the
 * daemon as stopped, and only the socket as failed. This records in `state`
 * which daemons are down in that way. */
void daemons_record_sockets(const struct units *daemons, struct buf *state);

/* Whether a change starts the unit. Only its election starts an elected one. A
 * disabled one returns only if it ran, although disabled, until a change ended
 * it. */
bool daemon_gets_started(const struct unit *unit, const struct buf *state);
/* Forgets that exception once the unit runs again, or was stopped. */
void daemon_forget_end(const struct unit *unit, struct buf *state);

/* Whether the template of a pattern among these units exists. It need have no
 * instance. */
bool daemons_have_template(const char *units);
/* Whether one of these units exists, or systemd does not respond. */
bool daemons_are_installed(const char *units);

#endif
