/* Reads the mount table, /proc/PID/mountinfo (proc(5)). No function here
 * accesses a mount, so none can hang on one. */
#ifndef LIB_BASE_MOUNT_TABLE_H
#define LIB_BASE_MOUNT_TABLE_H

#include <limits.h>
#include <stdint.h>
#include <sys/types.h>

struct mount_entry {
    uint64_t id;
    dev_t device;
    /* The mounted directory of the filesystem, and the mount point. Both point
     * into the line. */
    const char *root, *point;
    bool is_keelfs;
};

/* Parses one line of a table, which it modifies. Returns false if the line is
 * malformed. */
bool mount_entry_parse(char *line, struct mount_entry *ret);

/* --- this process's table --- */

bool mount_table_has_keelfs(void);

/* Returns true if the innermost mount that contains the absolute path is a
 * keelfs mount, and sets ret_mount to its mount point. ret_root is the mounted
 * directory, which is "/" except for a bind mount. Links in the path are not
 * resolved. */
bool mount_table_find_path(const char *path, char ret_mount[PATH_MAX],
                           char ret_root[PATH_MAX]);

/* Returns true if the device is a keelfs mount. ret_mount is then the mount
 * point, or "" if only subdirectories of that mount are bind-mounted here. */
bool mount_table_find_keelfs(dev_t device, char ret_mount[PATH_MAX]);
/* The same for the device of an existing path. */
bool mount_table_is_on_keelfs(const char *path, char ret_mount[PATH_MAX]);

/* Returns true if the keelfs mount at `point`, or a part of it, is also mounted
 * elsewhere, and sets ret_mount to one such mount point. */
bool mount_table_find_bind(const char *point, char ret_mount[PATH_MAX]);

#endif
