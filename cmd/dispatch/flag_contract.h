/* Holds each command to its row of the table: no global flag is silently
 * ignored. */
#ifndef CMD_DISPATCH_FLAG_CONTRACT_H
#define CMD_DISPATCH_FLAG_CONTRACT_H

#include "cmd/flags/args.h"
#include "lib/base/buf.h"

bool contract_takes(const struct ctl_command *c, const char *global_flag);
/* Appends the command's output formats besides "simple", such as "json|table".
 */
void contract_write_formats(const struct ctl_command *c, struct buf *to);

/* Runs a command whose arguments have been read, and returns its exit status.
 * First it warns of each flag that does not apply, and ends the process if the
 * command would act on another cluster than the given one. */
int contract_run(struct args *a);
/* Runs a command that parses its own arguments. */
int contract_run_main(const struct ctl_command *c, int argc, char **argv);

#endif
