/* Says which command a user probably meant. */
#ifndef CMD_DISPATCH_SUGGESTION_H
#define CMD_DISPATCH_SUGGESTION_H

#include <stdbool.h>

/* Reports on standard error that these words name no command. `second` may be
 * NULL. Returns false, and prints nothing, if `first` is a group such as
 * "token" and stands alone. */
bool suggest_command(const char *first, const char *second);

#endif
