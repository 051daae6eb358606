/* What `role get` shares with `user get --detail`. */
#ifndef CMD_CTL_COMMANDS_ROLE_H
#define CMD_CTL_COMMANDS_ROLE_H

#include "cmd/flags/args.h"

/* Requests the role's permissions, and prints them. */
void role_print(const struct args *a, const char *name);

#endif
