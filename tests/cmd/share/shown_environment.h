/* Stands in for systemctl. It needs the linker's --wrap=units_read. */
#ifndef TESTS_CMD_SHARE_SHOWN_ENVIRONMENT_H
#define TESTS_CMD_SHARE_SHOWN_ENVIRONMENT_H

#include "lib/base/buf.h"

/* Calls share_settings_load() for a unit whose Environment is this text. */
void shown_environment_load(const char *text, struct buf *ret_variables);

#endif
