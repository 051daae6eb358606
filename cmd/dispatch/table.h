/* All commands of the program, in the order in which the help lists them. */
#ifndef CMD_DISPATCH_TABLE_H
#define CMD_DISPATCH_TABLE_H

#include "cmd/flags/args.h"

struct ctl_group {
    const char *title;
    const struct ctl_command *commands;
    size_t count;
};

extern const struct ctl_group ctl_groups[];
extern const size_t ctl_groups_count;

/* Finds the command that one or two arguments name, and removes those arguments
 * from argv and *argc. They may follow flags, and may be abbreviated if that is
 * unambiguous. Returns NULL if there is no such command; *ret_word is then the
 * unknown name, or NULL if none was given. */
const struct ctl_command *ctl_find(int *argc, char **argv,
                                   const char **ret_word);

/* Returns true for a command line of etcd, which has flags and no command. */
bool ctl_is_server_line(int argc, char **argv);

/* The command `completion`. */
int ctl_completion(const struct args *a);

#endif
