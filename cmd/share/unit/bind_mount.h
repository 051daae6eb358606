/* What a share of 0.11.0 or earlier has left on a machine. Those releases
 * bind-mounted the source on the service's directory, so the disk still has the
 * files from before sharing. The service must not start on those: the share
 * joins first, as a new machine's does, and only then becomes ready. */
#ifndef CMD_SHARE_UNIT_BIND_MOUNT_H
#define CMD_SHARE_UNIT_BIND_MOUNT_H

#include "cmd/share/settings.h"

/* Whether the disk has the files from before sharing. It does not access the
 * mount. */
bool bind_mount_has_left_old_files(const struct share_settings *s);
/* Whether the source still covers the directory. Neither function accesses the
 * mount, which may be dead. */
bool bind_mount_exists(const struct share_settings *s);
enum status bind_mount_remove(const struct share_settings *s,
                              struct fault *reterr) MUST_USE;

/* Records that the disk has the shared files. */
enum status bind_mount_forget(const struct share_settings *s,
                              struct fault *reterr) MUST_USE;
/* Removes the drop-ins that make the share's daemons wait for its unit. */
void bind_mount_remove_drop_ins(const char *name);

#endif
