/* Shows the plan of an undo, and asks whether to carry it out. */
#ifndef CMD_HISTORY_UNDO_QUESTION_H
#define CMD_HISTORY_UNDO_QUESTION_H

#include "cmd/history/undo_plan.h"

/* What the undo does to the entry, such as "restore". */
const char *undo_verb(const struct revert_entry *e);
/* Ends the process unless the user agrees. */
void undo_ask(const struct undo_plan *u);

#endif
