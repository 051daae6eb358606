/* The local file that `keelfs render` keeps current.
 *
 * During an update, its directory has up to three hidden files:
 *
 *   .NAME.keelfs-lock  excludes other renderers; not empty if a reload is due
 *   .NAME.keelfs-new   the new contents
 *   .NAME.keelfs-old   the last good file, while an unchecked one has its name
 *
 * The next update finishes what a crash has interrupted. */
#ifndef CMD_DISCOVERY_TARGET_H
#define CMD_DISCOVERY_TARGET_H

#include <limits.h>

#include "cmd/deploy/service.h"

struct target {
    /* Set by the caller. A command is "" if there is none. */
    struct service *service;
    const char *path, *check, *reload;
    int64_t command_ms; /* the time limit of each command */
};

/* Checks the path, and undoes an update that a crash has interrupted. */
enum status target_prepare(struct target *t, struct fault *reterr) MUST_USE;
/* Checks, installs and reloads the contents, unless the file has them. Sets
 * *ret_changed if it has done anything. */
enum status target_update(struct target *t, struct bytes contents,
                          bool *ret_changed, struct fault *reterr) MUST_USE;

struct command;
/* Runs a command to its end. A signal does not interrupt it. */
enum status target_run(struct target *t, struct command *c,
                       struct fault *reterr) MUST_USE;

#endif
