/* Describes a changeset, or the plan of an undo, in one line. */
#ifndef CMD_HISTORY_CHANGESET_TEXT_H
#define CMD_HISTORY_CHANGESET_TEXT_H

#include "cmd/history/changeset.h"
#include "lib/base/moment.h"

struct summary_item {
    const char *verb;
    struct bytes key;
    struct bytes target; /* of a rename */
};

/* Appends text such as "deleted sites/ (80 files); changed a, b". The items are
 * sorted by key, and their verbs are cleared. Names are relative to
 * `directory`. */
void summary_put(struct buf *to, struct summary_item *items, size_t count,
                 struct bytes directory);
void summary_put_name(struct buf *to, struct bytes key, struct bytes directory);
/* While this is set, it writes the names in all these texts. */
extern void (*summary_name_writer)(struct buf *to, struct bytes key);

/* Appends the JSON field `summary`, whose wording scripts may rely on. */
void changeset_put_summary(struct buf *to, const struct changeset *set,
                           struct bytes directory);
/* Appends the more exact text that people see. */
void changeset_put_description(struct buf *to, const struct changeset *set,
                               struct bytes directory);
/* Appends nothing if the time is unknown. */
void changeset_put_time(struct buf *to, const struct changeset *set,
                        enum moment_zone zone);

#endif
