/* Everything that a new share takes from the machine: a service's paths, and
 * all the units that read them. */
#ifndef CMD_SHARE_SURVEY_SERVICE_SURVEY_H
#define CMD_SHARE_SURVEY_SERVICE_SURVEY_H

#include "cmd/local/units.h"

/* These are lists, as in units.h. */
struct service_survey {
    struct buf units; /* "app@*.service" stands for a template's instances */
    /* The units that decide between reloads and restarts. It omits a further
     * one that cannot reload, because that is restarted either way. */
    struct buf deciding;
    struct buf paths; /* in the order of path_search.h */
    struct buf local; /* other files of the service; some are within `paths` */
    struct buf foreign; /* other packages' files in those of `paths` that are
                           common directories */
};

/* `units` are those that `name` stands for. There may be none, if its package
 * has only templates. `mount` is as in path_search.h. */
void service_survey_make(struct service_survey *ret, const char *name,
                         const struct units *units, const char *mount);
void service_survey_fini(struct service_survey *s);

#endif
