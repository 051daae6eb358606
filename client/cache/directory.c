/* Opens a cache's directory, which only its owner may access, and only one
 * mount may use at a time. */

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/cache/cache.h"
#include "lib/base/dir.h"
#include "lib/base/lmdb_version.h"
#include "lib/base/safe_path.h"

/* The lock is retried, because the previous mount's process still holds it for
 * a moment after umount has returned. */
#define LOCK_ATTEMPTS 150
#define LOCK_PAUSE_US 20000

static bool has_other_files(const char *path)
{
    scoped_dir dir = dir_open(path);
    return !dir_is_empty(&dir, "lost+found");
}

static enum status claim(const char *path, int fd, struct fault *reterr)
{
    struct stat dir;
    if (fstat(fd, &dir) != 0 || dir.st_uid != geteuid()) {
        return fault_set(reterr, ST_DENIED,
                         "cache_dir '%s' belongs to another user: choose "
                         "another directory",
                         path);
    }
    if ((dir.st_mode & 0777) != 0700 &&
        (has_other_files(path) || fchmod(fd, 0700) != 0)) {
        return fault_set(
            reterr, ST_DENIED,
            "cache_dir '%s' is not empty and does not have mode 0700: choose a "
            "new directory, or run chmod 700 on this one",
            path);
    }
    for (int i = 0; flock(fd, LOCK_EX | LOCK_NB) != 0; i++) {
        if (errno != EWOULDBLOCK) {
            return fault_sys(reterr, errno, "cannot lock cache_dir '%s'", path);
        }
        if (i == LOCK_ATTEMPTS) {
            return fault_set(reterr, ST_BUSY,
                             "cache_dir '%s' is in use by another mount: give "
                             "each mount its own directory",
                             path);
        }
        (void)usleep(LOCK_PAUSE_US);
    }
    return ST_OK;
}

enum status cache_open_directory(const char *path, int *ret,
                                 struct fault *reterr)
{
    must(path[0] != '\0');
    struct fault why;
    int fd = -1;
    enum status st = lmdb_check_version(&why);
    if (st == ST_OK) {
        st = safe_path_open(path, O_RDONLY | O_DIRECTORY | O_CREAT, 0700, &fd,
                            &why);
    }
    if (st != ST_OK) {
        return fault_set(reterr, st, "cache_dir: %s", why.text);
    }
    st = claim(path, fd, reterr);
    if (st == ST_OK) {
        *ret = fd;
    } else {
        (void)close(fd);
    }
    return st;
}
