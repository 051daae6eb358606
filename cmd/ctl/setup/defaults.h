/* The endpoint and certificates that root's commands use without flags. */
#ifndef CMD_CTL_SETUP_DEFAULTS_H
#define CMD_CTL_SETUP_DEFAULTS_H

#include "cmd/flags/args.h"

/* Takes from client.env the settings that neither flags nor environment
 * variables have set. Does nothing if that file cannot be read. */
void defaults_apply(struct args *a);

#endif
