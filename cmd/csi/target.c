#include "cmd/csi/target.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/server/immutable.h"
#include "lib/base/mount_table.h"

/* The mount table has canonical paths. Only the parent is resolved, because the
 * last component may be the mount. */
static const char *canonical(const char *path, char ret[PATH_MAX])
{
    char parent[PATH_MAX];
    const char *name = strrchr(path, '/');
    char *given = strndup(path, (size_t)(name - path));
    const bool is_resolved =
        realpath(given, parent) != NULL &&
        snprintf(ret, PATH_MAX, "%s%s", parent, name) < PATH_MAX;
    free(given);
    return is_resolved ? ret : path;
}

/* MNT_FORCE aborts the connection, which fails the calls that wait in it. */
static void unmount(const char *path)
{
    while (immutable_has_mount(path) &&
           umount2(path, MNT_FORCE | MNT_DETACH | UMOUNT_NOFOLLOW) == 0) {
    }
}

void csi_target_prepare(const char *path)
{
    char space[PATH_MAX], bind[PATH_MAX];
    path = canonical(path, space);
    /* The kubelet makes a bind mount for each subPath. It replaces a missing
     * one when the container restarts, but fails for ever on a dead one. */
    while (mount_table_find_bind(path, bind) &&
           umount2(bind, MNT_FORCE | MNT_DETACH | UMOUNT_NOFOLLOW) == 0) {
    }
    unmount(path);
    (void)csi_target_protect(path);
}

bool csi_target_protect(const char *path)
{
    char space[PATH_MAX];
    path = canonical(path, space);
    (void)mkdir(path, 0755); /* the mount reports a missing directory */
    /* Not every filesystem has the attribute. */
    (void)immutable_set(path, true);
    return immutable_cover(path);
}

enum status csi_target_remove(const char *path, struct fault *reterr)
{
    char space[PATH_MAX];
    path = canonical(path, space);
    unmount(path);
    (void)immutable_set(path, false); /* or rmdir() reports it */
    if (rmdir(path) != 0 && errno != ENOENT) {
        return fault_set(
            reterr, ST_IO, "cannot remove '%s': %s%s", path, strerror(errno),
            errno == ENOTEMPTY ? "; these files are on the node's disk and not "
                                 "in the store: move them away"
                               : "");
    }
    return ST_OK;
}
