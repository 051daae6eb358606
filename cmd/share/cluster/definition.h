/* A share's definition: the cluster's record of its paths and flags, from which
 * later machines learn them. No running share depends on it.
 *
 * It is a file of NAME='VALUE' lines, named after the first source: the share
 * of /cluster/etc/nginx has /cluster/keelfs-shares/etc/nginx.env. Machines only
 * append to it, so they need no lock. README.md describes the lines. */
#ifndef CMD_SHARE_CLUSTER_DEFINITION_H
#define CMD_SHARE_CLUSTER_DEFINITION_H

#include "cmd/share/settings.h"

enum setting_kind {
    SETTING_COMMAND, /* runs as root, so a person must confirm it */
    SETTING_SWITCH,  /* "yes" or "no", for a flag without a value */
    SETTING_NEGATED, /* likewise, but the flag means "no" */
    SETTING_WORD     /* the flag's value */
};

/* A variable that the definition records, and the flag that sets it. */
struct recorded_setting {
    const char *variable, *flag;
    enum setting_kind kind;
};
/* It ends with a row without a variable. */
extern const struct recorded_setting recorded_settings[];
/* Returns the value in `variables` (fields.h), or NULL if nobody has chosen
 * one. */
const char *recorded_value(const struct recorded_setting *setting,
                           const struct buf *variables);

/* The texts are the arena's. A share that has no definition has no roots. */
struct definition {
    const char *mount;
    const char *name; /* of the first machine's share */
    /* The sources are paths below `mount`. */
    struct share_root roots[SHARE_ROOTS_MAX];
    size_t roots_count;
    struct buf settings; /* fields, with the last value of each */
    /* These are lists, as in units.h. */
    struct buf units;
    struct buf reads; /* the service's paths in other shares */
    struct buf patterns;
    struct buf own_patterns; /* for the machine that has read the definition */
    struct buf machines;     /* those that use a source of their choice */
};

/* Reads the definition that is named after `source`. It is empty if there is
 * none, or if this machine may not read it. */
enum status definition_read(struct arena *arena, const char *mount,
                            const char *source, struct definition *ret,
                            struct fault *reterr) MUST_USE;
void definition_fini(struct definition *d);
/* Lists the first sources of all definitions that this machine may read. */
void definition_list(const char *mount, struct buf *ret);
/* Appends what the share has and the definition lacks. `variables` are all of
 * the share's, and `changed` those that a flag has just changed in a running
 * share. It does nothing on a machine that may not write the definition. */
enum status definition_record(const struct share_settings *s,
                              const struct buf *variables,
                              const struct buf *changed,
                              struct fault *reterr) MUST_USE;

/* Returns the position of the root with this source, or SHARE_ROOTS_MAX. */
size_t definition_find_root(const struct definition *d, const char *source);
/* Whether the root's source is its own path below the mount. */
bool definition_is_usual(const struct definition *d, size_t root);
/* Lists the patterns for this machine: its own, and the others that match no
 * shared file. */
void definition_choose_patterns(const struct definition *d, struct buf *ret);

#endif
