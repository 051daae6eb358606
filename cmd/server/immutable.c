#include "cmd/server/immutable.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/fs.h>
#include <linux/mount.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "cmd/common/container.h"
#include "lib/base/dir.h"
#include "lib/base/log.h"
#include "lib/base/mount_table.h"

bool immutable_has_mount(const char *path)
{
    char point[PATH_MAX], root[PATH_MAX];
    return mount_table_find_path(path, point, root) && strcmp(point, path) == 0;
}

/* Opens the directory on the local disk, even if a mount hides it. For that it
 * clones the parent's mount with open_tree(), because the clone has no
 * submounts. */
static struct dir open_bare(const char *path)
{
    const char *name = strrchr(path, '/') + 1;
    char parent[PATH_MAX];
    (void)snprintf(parent, sizeof parent, "%.*s", (int)(name - path), path);
    const int above = immutable_has_mount(path)
                          ? (int)syscall(SYS_open_tree, AT_FDCWD, parent,
                                         OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC)
                          : open(parent, O_PATH | O_CLOEXEC);
    if (above < 0) {
        return dir_of(-1);
    }
    const struct dir dir = dir_open_at(above, name);
    (void)close(above);
    return dir;
}

int immutable_set(const char *path, bool is_wanted)
{
    scoped_dir dir = open_bare(path);
    if (dir.error != 0) {
        return dir.error;
    }
    int flags = 0;
    int error = ioctl(dir.fd, FS_IOC_GETFLAGS, &flags) == 0 ? 0 : errno;
    if (error == 0 && ((flags & FS_IMMUTABLE_FL) != 0) != is_wanted) {
        flags ^= FS_IMMUTABLE_FL;
        if (is_wanted && !dir_is_empty(&dir, "")) {
            error = ENOTEMPTY;
        } else if (ioctl(dir.fd, FS_IOC_SETFLAGS, &flags) != 0) {
            error = errno;
        }
    }
    return error;
}

bool immutable_cover(const char *path)
{
    char options[96];
    if (immutable_has_mount(path)) {
        return false;
    }
    const int device = open("/dev/fuse", O_RDWR | O_CLOEXEC);
    (void)snprintf(options, sizeof options,
                   "fd=%d,rootmode=40000,user_id=0,group_id=0,allow_other",
                   device);
    if (device < 0 ||
        syscall(SYS_mount, "keelfs", path, "fuse.keelfs",
                (unsigned long)(MS_NOSUID | MS_NODEV), options) != 0) {
        log_warn("cannot hide the directory '%s' while keelfs is not mounted "
                 "there: %s",
                 path, strerror(errno));
    }
    if (device >= 0) {
        (void)close(device);
    }
    return true;
}

void immutable_protect_in_container(const char *path)
{
    if (!container_is_main()) {
        return;
    }
    /* The kubelet could not delete a pod whose emptyDir has such a directory.
     */
    const bool is_pod = getenv("KUBERNETES_SERVICE_HOST") != NULL;
    const int error = is_pod ? 0 : immutable_set(path, true);
    if (is_pod || error != 0) {
        log_warn(
            "while this container is stopped, writes to '%s' go to the "
            "local disk, because the directory cannot be made immutable: %s",
            path,
            is_pod ? "in Kubernetes, use a volume of 'keelfs csi'"
            : error == EPERM
                ? "give the container the capability LINUX_IMMUTABLE"
                : strerror(error));
    }
}
