/* Runs a share's check. The command comes from this machine's settings, and
 * never from the store. */
#ifndef CMD_SHARE_CHECK_H
#define CMD_SHARE_CHECK_H

#include "cmd/share/settings.h"

/* Returns true if the check passes within a minute, or there is none. Otherwise
 * prints the end of its output. pause() is called while the check runs, and
 * should return within a fraction of a second. */
bool check_passes(const struct share_settings *s, void (*pause)(void *arg),
                  void *arg);

#endif
