/* All commands of the program, in the order of the help. */
#ifndef CMD_CTL_TABLE_H
#define CMD_CTL_TABLE_H

#include "cmd/flags/args.h"

struct ctl_group {
    const char *title;
    const struct ctl_command *commands;
    size_t count;
};

extern const struct ctl_group ctl_groups[];
extern const size_t ctl_groups_count;

/* By one or two words of argv, which may be preceded by flags and cut short as
 * long as they are clear.  The words are taken out of *argc, argv.  NULL: there
 * is none; *ret_word is what was not understood, NULL when nothing was said. */
const struct ctl_command *ctl_find(int *argc, char **argv,
                                   const char **ret_word);

#endif
