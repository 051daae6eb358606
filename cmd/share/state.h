/* What a running share publishes in /run/keelfs-share/NAME, for
 * keelfs-reload@, `keelfs share` and `keelfs status`. Both files hold fields
 * (lib/pki/fields.h). */
#ifndef CMD_SHARE_STATE_H
#define CMD_SHARE_STATE_H

#include "lib/base/buf.h"

#define SHARE_RUN_DIR "/run/keelfs-share"

/* The unit's status texts. The source follows each. */
#define SHARE_SHARING "Sharing "
#define SHARE_WAITING "Waiting for "

/* Every user may read this file. Its fields are:
 *   directory, units, restart, owners  from the settings
 *   change   one of the values below, or "" if the service has every change
 *   busy     "yes" if changes of a file no longer reload the service
 *   UNIT     for a daemon that a change has ended, see daemons.h */
#define SHARE_STATE    "state"
#define CHANGE_WAITING "waiting" /* for its trial, here or elsewhere */
#define CHANGE_HELD    "held"    /* it has failed its trial or its check */

/* Only root may read this file, because it tells about the share's contents:
 *   machine, cause   where and why a held change has failed
 *   busy, ignore     the busy file, and the patterns that are ignored already
 * is_new           "yes" if that is one of many new files
 *   findings         the lines of owners_check() */
#define SHARE_DETAILS "details"

/* If this file exists at the start, the service needs no reload. If it holds a
 * time in seconds, that is true only of files that are older. */
#define SHARE_IS_LOADED "loaded"
/* This file makes keelfs-reload@NAME.path start the reload. */
#define SHARE_CHANGED "changed"

/* Reads one of the files, and leaves *ret empty if that fails. */
void share_state_read(const char *root, const char *name, const char *file,
                      struct buf *ret);

#endif
