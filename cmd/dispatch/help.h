/* Prints help for the program and its commands. */
#ifndef CMD_DISPATCH_HELP_H
#define CMD_DISPATCH_HELP_H

#include <stdio.h>

#include "cmd/flags/args.h"

void ctl_help_program(FILE *to);
/* Prints only the everyday commands, which fit on one screen. */
void ctl_help_overview(FILE *to);
/* Lists the commands that begin with this word, such as "snapshot". Returns
 * false if there are none. */
bool ctl_help_group(FILE *to, const char *word);
/* Prints the first paragraph of a command's help. */
void ctl_help_example(FILE *to, const struct ctl_command *c);
void ctl_help_command(FILE *to, const struct ctl_command *c);
int ctl_help(const struct args *a);
int ctl_options(const struct args *a);
int ctl_version(const struct args *a);

#endif
