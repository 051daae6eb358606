/* The settings of a share, which are the variables of keelfs-share@NAME. */
#ifndef CMD_SHARE_SETTINGS_H
#define CMD_SHARE_SETTINGS_H

#include <limits.h>

#include "cmd/share/rules/ledger.h"
#include "lib/base/arena.h"
#include "lib/base/buf.h"
#include "lib/base/fault.h"

#define SHARE_UNITS_DIR "/etc/systemd/system"

/* All texts belong to the arena. */
struct share_settings {
    const char *name;  /* such as "nginx" */
    const char *share; /* such as "keelfs-share@nginx.service" */
    const char *mount; /* the mount point */
    /* As they were given, from DIRECTORY, SOURCE, DIRECTORY2, SOURCE2... */
    struct share_root roots[SHARE_ROOTS_MAX];
    size_t roots_count; /* at least 1 */
    const char *units;  /* separated by spaces; some may only group others */
    /* A path's share has no units, and may have a shell command instead. */
    bool has_service;
    const char *reload;
    const char *check;    /* a shell command, or "" */
    const char *ignore;   /* patterns, separated by spaces */
    const char *declined; /* see share_decline() */
    const char *owners;   /* "names", "numbers", or "" if nobody has chosen */
    bool has_known_check; /* it is from the table of services (check.h) */
    bool restarts;  /* a change restarts the service instead of a reload */
    bool has_trial; /* one machine tries a change first */
    /* What the daemon itself writes stays on this machine. */
    bool keeps_own_writes;
    const char *own_lines; /* see own_writes_join(); may be "" */
    /* Paths in other shares for which the service is reloaded too, separated by
     * spaces. */
    const char *reads;
    /* From the table of services: patterns for the files that each machine
     * compiles for itself, and the shell command for that. Both may be "". */
    const char *compiled, *compile;
};

/* Returns $KEELFS_ROOT, which precedes the paths of a share's own files, or "".
 */
const char *share_machine_root(void);

/* Returns the file by which `keelfs leave` records that it has disabled the
 * share (cmd/local/departure.h). */
const char *share_departure(const char *name, char ret[PATH_MAX]);
bool share_has_departed(const char *name);

#define VARIABLE_SIZE 16
/* Returns the name of a root's variable. `base` is DIRECTORY or SOURCE. */
const char *share_variable(const char *base, size_t root,
                           char ret[VARIABLE_SIZE]);
/* The value of RESTART for a service whose reload may swallow a typo. It is
 * restarted until the share is given a check. */
#define RESTART_IF_UNCHECKED "unchecked"
/* Whether the variable is set, even if it is empty. */
bool share_has_variable(const struct buf *variables, const char *name);
/* `variables` are fields (lib/pki/fields.h). Without CHECK or OWN_WRITES, the
 * table of services decides. */
struct share_settings share_settings_of(struct arena *arena, const char *name,
                                        const struct buf *variables);
/* Asks systemd for the variables that the share would start with. Returns false
 * if it does not respond, or lacks the unit. */
bool share_settings_load(const char *name, struct buf *ret_variables);

/* Whether the share has or reads this local path, or a part of it. */
bool share_overlaps_path(const struct share_settings *s, const char *path);
/* Likewise, or it has the root's source at another local path. */
bool share_overlaps_root(const struct share_settings *s,
                         const struct share_root *root);
/* Adds a path to a value of DECLINED. That has the paths which other machines
 * share, and which this one leaves out on purpose. */
void share_decline(struct buf *declined, const char *path);
bool share_has_declined(const struct share_settings *s, const char *path);

bool share_is_enabled(const struct share_settings *s);

/* `keelfs share` keeps its settings in a drop-in of the unit. The text is empty
 * if there is none, and writing an empty text removes it. */
void share_drop_in_read(const char *name, struct buf *ret);
void share_drop_in_write(const char *name, struct bytes text);
/* Sets these variables in the text of a drop-in, and keeps its other lines. */
void share_drop_in_change(struct buf *text, const struct buf *variables);

#endif
