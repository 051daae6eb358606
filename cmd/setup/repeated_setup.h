/* A repeated `init` or `join` keeps the machine's settings. These functions
 * warn of each given flag that differs from them. */
#ifndef CMD_SETUP_REPEATED_SETUP_H
#define CMD_SETUP_REPEATED_SETUP_H

#include "cmd/setup/provision.h"

void repeated_setup_warn(const struct provision *i, const struct args *a);
/* Checks the flags that only `init` has against the member's settings. */
void repeated_setup_warn_of_init(const struct args *a,
                                 const struct buf *settings);

#endif
