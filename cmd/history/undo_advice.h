/* Tells the user how to go on if an undo is refused, or leaves something. */
#ifndef CMD_HISTORY_UNDO_ADVICE_H
#define CMD_HISTORY_UNDO_ADVICE_H

#include "cmd/history/undo_plan.h"

/* Appends "keelfs undo FLAGS PATH NUMBERS". Each flag begins with a space. */
void undo_put_command(struct buf *to, const struct args *a, const char *flags,
                      const char *path, struct change_numbers numbers);
/* Appends the command that repeats this undo. */
void undo_put_same_command(struct buf *to, const struct undo_plan *u,
                           bool skips_changed);

/* Warns of the parts of the same actions that the undo does not take back. */
void undo_warn_of_parts(const struct undo_plan *u);
/* If the change is an undo, says so, and how to go further back instead. */
void undo_note_redo(const struct undo_plan *u);
/* Ends the process because of the plan's conflicts. */
[[noreturn]] void undo_refuse(const struct undo_plan *u);
/* Ends the process because the path has none of the requested changes. */
[[noreturn]] void undo_fail_unknown(const struct undo_plan *u);

#endif
