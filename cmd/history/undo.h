/* The two steps of an undo, for `keelfs undo` and the web page. A failure ends
 * the process. */
#ifndef CMD_HISTORY_UNDO_H
#define CMD_HISTORY_UNDO_H

#include "cmd/history/revert_commit.h"
#include "cmd/history/undo_plan.h"

/* Plans the undo that the command line of `keelfs undo` asks for, and prints
 * its warnings. A process has only one plan. */
struct undo_plan *undo_prepare(const struct args *a,
                               const struct selection *path);
/* The plan must change a key. `advice` is as for revert_in_batches(). */
struct revert_result undo_commit(struct undo_plan *u, const char *advice);

#endif
