/* What a machine reports about its services and mounts: one line of rows,
 * separated by spaces.
 *
 *   /cluster,mount,mounted nginx,share,failing,reload_failed,nginx
 *
 * A row has a name, a kind and a state. A failing or holding one also has a
 * code, and the unit to restart, and that of a share may end with its summary
 * (share_problem.h). There is no free text, and the reader words the fix. An
 * empty line means that there is no report. */
#ifndef ADMIN_STATUS_SERVICE_REPORT_H
#define ADMIN_STATUS_SERVICE_REPORT_H

#include "lib/base/arena.h"
#include "lib/base/buf.h"

/* keelfs-report.service keeps the file, which goes with that unit. */
#define SERVICE_REPORT_DIR  "/run/keelfs-report"
#define SERVICE_REPORT_FILE "services"
#define SERVICE_REPORT_MAX  1024
/* The field of a member's record that holds its outdated report. */
#define SERVICE_REPORT_UNITS "units"

#define SERVICE_FAILING "failing"
/* A share keeps running on its earlier files, because a change has failed. */
#define SERVICE_HOLDING "holding"
/* The row looks like a failure, which has not lasted yet. */
#define SERVICE_UNCONFIRMED "unconfirmed"
#define SERVICE_UNREPORTED  "unreported"
/* The code of an agent or a registration whose health check fails. */
#define SERVICE_UNHEALTHY_CODE "unhealthy"
/* Stands for the rows that are missing. It sorts last, and has no name. */
#define SERVICE_ROW_OTHERS "~,machine," SERVICE_UNREPORTED

/* One of keelfs's units, such as keelfs-share@nginx, or a mount. */
struct service_row {
    const char *unit, *kind, *name, *state;
    const char *code;    /* NULL unless the row is a failure */
    const char *culprit; /* the unit to restart after the repair */
    const char *summary; /* of a share that has a failure; may be NULL */
    bool may_pass;       /* the failure is normal during a start */
};

/* Keeps the order. If not all rows fit, failures take precedence. Summaries
 * get only the room that remains. */
void service_report_write(const struct service_row *rows, size_t count,
                          size_t size_max, struct buf *to);
/* Reads this machine's report into *ret, which is left empty without one. */
void service_report_read(struct buf *ret);
/* Appends the same rows with the state SERVICE_UNREPORTED. */
void service_report_outdate(const char *report, struct buf *to);

/* Takes the next row from a report. Returns false at its end. */
bool service_report_next(const char **report, struct bytes *ret);
/* Returns false unless the kind and state are known, and the names valid. */
bool service_row_parse(struct arena *arena, struct bytes text,
                       struct service_row *ret);
bool service_name_is_valid(const char *name);

#endif
