/* The units that run a service's daemons. */
#ifndef CMD_LOCAL_DAEMON_UNITS_H
#define CMD_LOCAL_DAEMON_UNITS_H

#include "cmd/local/units.h"

/* Splits a text at spaces, and appends each word with a NUL. */
void names_split(const char *text, struct buf *to);

/* Reads the units with these names or patterns, which are separated by spaces.
 * A unit that only groups others is replaced by those. Returns false if systemd
 * does not respond. */
bool daemons_read(struct arena *arena, const char *names, struct units *ret);
/* Appends the unit's name and a NUL. */
void daemons_add(struct buf *list, const struct unit *unit);

/* Whether keelfs-leader@ decides where this unit runs. `root` is usually "". */
bool daemon_is_elected(const char *root, const struct unit *unit);
bool daemon_stands_by(const char *root, const struct unit *unit);
/* Whether its election has stopped it for a failure, and it has not run well
 * here since. */
bool daemon_has_failed_as_leader(const char *root, const struct unit *unit);

#endif
