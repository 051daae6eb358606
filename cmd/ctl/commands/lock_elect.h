/* The part of `lock` that `lock --fence` shares. */
#ifndef CMD_CTL_COMMANDS_LOCK_ELECT_H
#define CMD_CTL_COMMANDS_LOCK_ELECT_H

#include "lib/base/bytes.h"

struct args;

/* Returns true if standard error is a terminal, and the previous call had
 * another key. */
bool lock_is_new_holder(struct bytes key);
/* Says whom the command waits for. `author` is the key's, and may be empty. */
void lock_show_holder(struct bytes key, struct bytes value,
                      struct bytes author);

/* Reports that --timeout has passed, and returns the exit status. */
int lock_timed_out(const struct args *a);
/* The same for a signal that has ended the wait of a command. */
int lock_interrupted(const struct args *a);

#endif
