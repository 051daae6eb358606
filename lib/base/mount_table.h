/* Looks up keelfs mounts in /proc/self/mountinfo. */
#ifndef LIB_BASE_MOUNT_TABLE_H
#define LIB_BASE_MOUNT_TABLE_H

#include <limits.h>
#include <stdbool.h>
#include <sys/types.h>

/* Returns true if the device is a keelfs mount. ret_mount is then the mount
 * point, or "" if only subdirectories of that mount are bind-mounted here. */
bool mount_table_find_keelfs(dev_t device, char ret_mount[PATH_MAX]);

#endif
