/* Keeps a revert from turning a live file into a directory, or the reverse.
 *
 * The store can hold both of the keys "e" and "e/x", but a mount then shows "e"
 * as a directory, and programs that read the file fail. A *rival* is a key that
 * has taken such a name since the revision that is restored. */
#ifndef CMD_HISTORY_REVERT_RIVALS_H
#define CMD_HISTORY_REVERT_RIVALS_H

#include "cmd/history/revert_plan.h"

/* Returns true if the selection has a key now, but had none at plan->to. Keys
 * that the user may not read do not count. */
bool revert_has_appeared(const struct revert_plan *plan,
                         const struct selection *s);
/* Call this for each key that the revert spares, although it is new. */
void revert_note_spared_key(struct revert_plan *plan, struct bytes key);
/* Ends the process if a key would return beside a rival that the plan does not
 * delete. The plan's entries must be sorted. An undo reports its rivals as
 * conflicts instead (undo_conflicts.c). */
void revert_refuse_rivals(const struct revert_plan *plan);
/* Returns the entry of a file that the plan deletes to restore a directory of
 * that name, or restores in place of a directory. NULL if there is none. */
const struct revert_entry *revert_find_swap(const struct revert_plan *plan);

#endif
