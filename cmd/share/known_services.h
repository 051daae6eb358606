/* The table of services, known_services.conf, which is compiled in. */
#ifndef CMD_SHARE_KNOWN_SERVICES_H
#define CMD_SHARE_KNOWN_SERVICES_H

#include "lib/base/arena.h"
#include "lib/base/buf.h"

/* What the rows say about some units together. The texts are the arena's. */
struct known_service {
    const char *check;     /* all of their checks, or "" */
    const char *ignore;    /* patterns, separated by spaces */
    const char *own_lines; /* their first words, separated by spaces */
    const char *compiled;  /* patterns, separated by spaces */
    const char *compile;   /* the command that builds those files, or "" */
    bool needs_restart;    /* a row says so */
    bool reloads;          /* each has a row that says that a reload suffices */
    bool keeps_own_writes;
};

/* `units` is a list of names or patterns. */
struct known_service known_service_of(struct arena *arena,
                                      const struct buf *units);
/* The row of a path that is shared without a service. */
struct known_service known_path_of(struct arena *arena, const char *path);

#endif
