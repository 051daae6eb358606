/* Says which command or flag a user probably meant. */
#ifndef CMD_DISPATCH_SUGGESTION_H
#define CMD_DISPATCH_SUGGESTION_H

#include "cmd/flags/args.h"

/* Reports on standard error that these words name no command. `second` may be
 * NULL. Returns false, and prints nothing, if `first` is a group such as
 * "token" and stands alone. */
bool suggest_command(const char *first, const char *second);
/* If args_read() has failed with this error because of an unknown flag, prints
 * what to type instead. */
void suggest_flag(const struct args *a, const char *error);
/* A command line that begins with an unknown flag is taken for the server's. If
 * it names another command, this prints which of its flags is alike. */
void suggest_leading_flag(int argc, char *const *argv);

#endif
