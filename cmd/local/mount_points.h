/* The mount points of a systemd service.  Each is an immutable directory, so
 * that a write fails while nothing is mounted there.  A file in
 * /var/lib/keelfs-guard lists them for each service, because the settings can
 * change while the service runs.
 *
 * Nothing here sends a request to a mount, which may have no process. */
#ifndef CMD_LOCAL_MOUNT_POINTS_H
#define CMD_LOCAL_MOUNT_POINTS_H

#include "cmd/local/local_machine.h"

/* Sets `ret` to the service's canonical paths, each followed by a NUL. */
void mount_points_read(const struct machine *m, const char *unit,
                       struct buf *ret);
/* Creates these directories and makes them immutable, so that writes fail while
 * nothing is mounted. Clears the immutable attribute of the service's former
 * mount points. Failures are logged. */
void mount_points_set(const struct machine *m, const char *unit,
                      const char *const *paths, size_t count);
/* Returns an O_PATH descriptor of the keelfs mount at the canonical `path`, or
 * -1 if there is none. */
int mount_points_open_mount(const char *path);

#endif
