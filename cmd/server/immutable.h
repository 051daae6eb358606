/* Makes a mount point immutable, so that writes fail while nothing is mounted
 * there. Paths are canonical. Nothing here sends a request to a mount. */
#ifndef CMD_SERVER_IMMUTABLE_H
#define CMD_SERVER_IMMUTABLE_H

/* Returns true if keelfs is mounted at the path. */
bool immutable_has_mount(const char *path);

/* Returns 0 or an errno.  A directory with files is not made immutable, because
 * a mistyped mount point such as /etc would break the machine. */
int immutable_set(const char *path, bool is_wanted);

/* Unless keelfs is mounted at the path, mounts a placeholder there: a mount
 * without a process, whose calls fail with ENOTCONN. fs_mount() replaces it.
 * Returns false if there was a mount. A failure is logged. */
bool immutable_cover(const char *path);

/* In a container's main process, does what `keelfs guard` does for a service.
 * The directory stays immutable after the process has exited. A failure is
 * logged. */
void immutable_protect_in_container(const char *path);

#endif
