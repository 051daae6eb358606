/* Describes a changeset, or the plan of an undo, in one line. */
#ifndef CMD_HISTORY_CHANGESET_TEXT_H
#define CMD_HISTORY_CHANGESET_TEXT_H

#include "lib/base/buf.h"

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

#endif
