/* The record that `keelfs leave` keeps in the directory etc/keelfs/left, and
 * what follows from it. */
#ifndef CMD_LOCAL_DEPARTURE_H
#define CMD_LOCAL_DEPARTURE_H

#include "cmd/local/local_machine.h"

/* Returns the directory. It has an empty file for each share that was disabled,
 * with the unit's name. The share deletes that file once the share works
 * again. */
const char *departure_dir(const struct machine *m, char ret[PATH_MAX]);

/* Appends the shares that `leave` has disabled and that are still off, such as
 * "keelfs-share@nginx", each followed by a NUL. */
void departure_shares(const struct machine *m, struct buf *ret);

/* Returns true if the machine has no settings because it has left its cluster,
 * or because its setup has failed. */
bool departure_is_outside(const struct machine *m);

/* Returns why the unit of this process must not start a new, empty cluster,
 * with the remedy. Returns NULL if it may, or if it would not. */
const char *departure_start_obstacle(void);

#endif
