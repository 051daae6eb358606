/* What `keelfs status` says about one of keelfs's units on this machine. */
#ifndef CMD_STATUS_FINDING_H
#define CMD_STATUS_FINDING_H

#include "admin/status/overview.h"
#include "cmd/local/units.h"

struct finding {
    struct arena *arena;
    const struct overview *cluster;
    struct service_row row;
    const struct unit *unit;
    const char *word;    /* the row's name, quoted for a shell */
    struct buf *daemons; /* gets the names of the services that were read */
    enum severity severity;
    const char *code;    /* NULL if there is no problem */
    const char *problem; /* its text, a newline, and its fix */
    bool may_pass;       /* a second look may not find the problem */
};

void finding_set(struct finding *f, enum severity severity, const char *code,
                 const char *format, ...) __attribute__((format(printf, 4, 5)));
/* Returns what follows `prefix` in the unit's status text, or else NULL. */
const char *finding_report(const struct finding *f, const char *prefix);
/* Returns the text as one word for a shell. */
const char *finding_quote(const struct finding *f, const char *text);

#endif
