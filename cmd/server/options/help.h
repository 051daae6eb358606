/* What --help and --version print, on standard output. */
#ifndef CMD_SERVER_OPTIONS_HELP_H
#define CMD_SERVER_OPTIONS_HELP_H

#include "cmd/flags/flags.h"

void help_server(const struct flag *table, size_t count);
void help_version(void);

#endif
