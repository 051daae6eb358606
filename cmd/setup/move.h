/* The step of `keelfs move` that `keelfs recover` shares. */
#ifndef CMD_SETUP_MOVE_H
#define CMD_SETUP_MOVE_H

#include "cmd/local/local_machine.h"

/* If this machine no longer has the stopped member's address, puts its present
 * one into the settings, and appends that as the address for `keelfs join`. */
void move_if_address_is_gone(const struct machine *m, struct buf *ret_contact);

#endif
