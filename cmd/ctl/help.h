/* What the program says of its own commands. */
#ifndef CMD_CTL_HELP_H
#define CMD_CTL_HELP_H

#include <stdio.h>

#include "cmd/flags/args.h"

void ctl_help_program(FILE *to);
/* "snapshot": those that begin with that word.  False: there are none. */
bool ctl_help_group(FILE *to, const char *word);
void ctl_help_command(FILE *to, const struct ctl_command *c);
int ctl_help(const struct args *a);
int ctl_options(const struct args *a);
int ctl_version(const struct args *a);

#endif
