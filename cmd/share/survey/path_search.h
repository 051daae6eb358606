/* Finds the paths of a service's configuration, from its units and packages. It
 * knows no service by its name. */
#ifndef CMD_SHARE_SURVEY_PATH_SEARCH_H
#define CMD_SHARE_SURVEY_PATH_SEARCH_H

#include "cmd/local/dpkg.h"
#include "cmd/local/units.h"

struct path_search {
    const struct dpkg *dpkg;
    const char *name; /* as the user has typed it, or NULL */
    struct units units;
    /* A path that only this mount has counts too. It may be NULL. */
    const char *mount;

    /* The results are lists. */
    struct buf packages;
    struct buf found; /* none is within an earlier one */
    struct buf local; /* its files in other programs' directories */
};

/* Finds, in this order: /etc/NAME and /etc/NAME.d; the directories in the
 * daemon's command line; the packages' own directories; files directly in /etc;
 * files in /etc/default. Every machine must find the same first path, which
 * has the verdict. */
void path_search_run(struct path_search *s);
void path_search_fini(struct path_search *s);

/* Whether many packages keep files in this directory, or in one above it. */
bool path_is_common(const char *path);
/* Adds the paths below /etc that the unit's settings and variables name. */
void paths_of_unit(const struct unit *unit, struct buf *to);

#endif
