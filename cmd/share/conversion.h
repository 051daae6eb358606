/* Converts a share that release 0.11.0 has left: its source is bind-mounted on
 * its directory, and hides the files from before sharing. The conversion fills
 * the hidden directory with the shared files, and then uncovers it. */
#ifndef CMD_SHARE_CONVERSION_H
#define CMD_SHARE_CONVERSION_H

#include "cmd/share/settings.h"

/* These two do not access the mount. A share that is due but not bound has its
 * outdated files in place, as after a boot. */
bool conversion_is_bound(const struct share_settings *s);
bool conversion_is_due(const struct share_settings *s);

/* It can be repeated after a failure or a crash. `is_loaded` says that the
 * service has the shared files, or has yet to start. */
enum status conversion_run(const struct share_settings *s, bool is_loaded,
                           struct fault *reterr) MUST_USE;
/* Only uncovers the directory. */
enum status conversion_unbind(const struct share_settings *s,
                              struct fault *reterr) MUST_USE;
/* Removes the files that have made the daemons wait for the bind mount. */
void conversion_unorder(const char *name);

#endif
