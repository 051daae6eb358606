/* A share publishes an edit only once it has passed its trial, so a typo is not
 * in the history. An undo that is meant for it would take back a good change.
 * api/ui/trial.js reads the same records (lib/kv/trial.h). */
#ifndef CMD_HISTORY_UNPUBLISHED_EDITS_H
#define CMD_HISTORY_UNPUBLISHED_EDITS_H

#include "cmd/history/undo_plan.h"

/* If an edit of a share at, above or below the path has failed or is being
 * tried, ends the process, or only warns if the user gave a number. */
void undo_check_unpublished(const struct undo_plan *u);
/* The same for the shares of the planned files, which the first check can miss
 * in a large path. */
void undo_check_unpublished_in_plan(const struct undo_plan *u);

#endif
