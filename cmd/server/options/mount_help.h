/* The help for mount options, which fs/option_table.c declares. */
#ifndef CMD_SERVER_OPTIONS_MOUNT_HELP_H
#define CMD_SERVER_OPTIONS_MOUNT_HELP_H

#include <stdio.h>

void help_mount_options(FILE *to);

#endif
