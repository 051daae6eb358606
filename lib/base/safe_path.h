/* Resolves paths for commands that may have more rights than the users who can
 * change those paths.
 *
 * A symbolic link is followed only if nobody but root or the calling user could
 * have placed it: they own the link and its directory, and no other user can
 * rename it. A link on a keelfs mount never qualifies, because every writer of
 * the store chooses owners freely. Under sudo, a link of the invoking user is
 * followed if the path ends at something that this user owns. The links
 * directly in /dev and /proc are followed whoever owns them.
 *
 * Each component is opened relative to the one before, so a concurrent rename
 * cannot slip a link past the check. */
#ifndef LIB_BASE_SAFE_PATH_H
#define LIB_BASE_SAFE_PATH_H

#include <limits.h>
#include <sys/types.h>

#include "lib/base/fault.h"

enum safe_path_use {
    SAFE_PATH_FOR_FILES,
    /* The path only selects keys. On a keelfs mount, a link that is the last
     * component stands for itself, and an earlier link is followed if it has a
     * trusted owner and stays below its own directory. */
    SAFE_PATH_FOR_KEYS
};

struct safe_path {
    int directory;       /* O_PATH: the last directory that was reached */
    char rest[PATH_MAX]; /* what remains of the path; "" if nothing */
    int error;           /* why the first name in `rest` was not entered */
};

/* Follows the path as far as it names directories. The caller closes
 * ret->directory. ST_DENIED: the path has a link that is not followed. */
enum status safe_path_walk(const char *path, enum safe_path_use use,
                           struct safe_path *ret,
                           struct fault *reterr) MUST_USE;

/* Like open(2). With O_CREAT and O_DIRECTORY, it creates the directory with
 * `mode`, and its missing parents with mode 0755. */
enum status safe_path_open(const char *path, int flags, mode_t mode, int *ret,
                           struct fault *reterr) MUST_USE;
/* Opens the directory that holds the path's last component with O_PATH. */
enum status safe_path_open_parent(const char *path, int *ret,
                                  struct fault *reterr) MUST_USE;

/* Returns the last component, which points into `path`. */
const char *safe_path_last(const char *path);
/* Finds the absolute path of an open file. Returns false without /proc. */
bool safe_path_of(int fd, char ret[PATH_MAX]);

#endif
