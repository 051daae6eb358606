#include "cmd/ctl/setup/mount_points.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/fs.h>
#include <linux/mount.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "lib/base/log.h"
#include "lib/base/mount_table.h"

#define RECORDS "var/lib/keelfs-guard"

static bool has_mount(const char *path)
{
    char point[PATH_MAX];
    return mount_table_find_path(path, point) && strcmp(point, path) == 0;
}

int mount_points_open_mount(const char *path)
{
    return has_mount(path) ? open(path, O_PATH | O_NOFOLLOW | O_CLOEXEC) : -1;
}

/* Opens the directory on the local disk, even if a mount hides it. For that it
 * clones the parent's mount with open_tree(), because the clone has no
 * submounts. Returns NULL with errno set on failure. */
static DIR *open_bare(const char *path)
{
    const char *name = strrchr(path, '/') + 1;
    char parent[PATH_MAX];
    (void)snprintf(parent, sizeof parent, "%.*s", (int)(name - path), path);
    const int above = has_mount(path)
                          ? (int)syscall(SYS_open_tree, AT_FDCWD, parent,
                                         OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC)
                          : open(parent, O_PATH | O_CLOEXEC);
    if (above < 0) {
        return NULL;
    }
    const int fd =
        openat(above, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    DIR *dir = fd >= 0 ? fdopendir(fd) : NULL;
    const int error = errno;
    if (dir == NULL && fd >= 0) {
        (void)close(fd);
    }
    (void)close(above);
    errno = error;
    return dir;
}

static bool is_empty(DIR *dir)
{
    const struct dirent *entry;
    while ((entry = readdir(dir)) != NULL) {
        if (strcmp(entry->d_name, ".") != 0 &&
            strcmp(entry->d_name, "..") != 0) {
            return false;
        }
    }
    return true;
}

/* Returns 0 or an errno.  A directory with files is not made immutable, because
 * a mistyped mount point such as /etc would break the machine. */
static int set_immutable(const char *path, bool is_wanted)
{
    DIR *dir = open_bare(path);
    if (dir == NULL) {
        return errno;
    }
    int flags = 0;
    int error = ioctl(dirfd(dir), FS_IOC_GETFLAGS, &flags) == 0 ? 0 : errno;
    if (error == 0 && ((flags & FS_IMMUTABLE_FL) != 0) != is_wanted) {
        flags ^= FS_IMMUTABLE_FL;
        if (is_wanted && !is_empty(dir)) {
            error = ENOTEMPTY;
        } else if (ioctl(dirfd(dir), FS_IOC_SETFLAGS, &flags) != 0) {
            error = errno;
        }
    }
    (void)closedir(dir);
    return error;
}

/* Creates the directory like `mkdir -p`, and writes its canonical path to
 * `ret`. It avoids stat(), which could block on the mount. If mkdir() fails, so
 * does realpath(). */
static bool make_canonical(const char *path, char ret[PATH_MAX])
{
    char part[PATH_MAX] = "";
    size_t size = strlen(path);
    /* With a trailing slash, realpath() would access the mount. */
    while (size > 1 && path[size - 1] == '/') {
        size--;
    }
    for (size_t end = 1; end <= size; end++) {
        if (end == size || path[end] == '/') {
            (void)snprintf(part, sizeof part, "%.*s", (int)end, path);
            (void)mkdir(part, 0755);
        }
    }
    return realpath(part, ret) != NULL;
}

void mount_points_read(const struct machine *m, const char *unit,
                       struct buf *ret)
{
    char records[PATH_MAX];
    if (pki_read(pki_path(m->root, RECORDS, records), unit, ret, NULL) !=
            ST_OK ||
        (ret->size > 0 && ret->data[ret->size - 1] != '\0')) {
        buf_clear(ret);
    }
}

static bool lists(const struct buf *paths, const char *path)
{
    for (size_t at = 0; at < paths->size;) {
        const char *one = (const char *)paths->data + at;
        if (strcmp(one, path) == 0) {
            return true;
        }
        at += strlen(one) + 1;
    }
    return false;
}

static void release_former(const struct machine *m, const char *unit,
                           const struct buf *current)
{
    struct buf former = {0};
    mount_points_read(m, unit, &former);
    for (size_t at = 0; at < former.size;) {
        const char *path = (const char *)former.data + at;
        const int error = path[0] != '/' || lists(current, path)
                              ? 0
                              : set_immutable(path, false);
        /* ENOTTY and EOPNOTSUPP mean that the filesystem has no immutable
         * attribute. */
        if (error != 0 && error != ENOENT && error != ENOTTY &&
            error != EOPNOTSUPP) {
            log_warn("cannot make the former mount point '%s' writable again: "
                     "%s; run 'chattr -i' on it",
                     path, strerror(error));
        }
        at += strlen(path) + 1;
    }
    buf_fini(&former);
}

static enum status record(const struct machine *m, const char *unit,
                          const struct buf *paths, struct fault *reterr)
{
    char records[PATH_MAX];
    (void)pki_path(m->root, RECORDS, records);
    if (paths->size > 0) {
        (void)mkdir(records, 0755); /* pki_write() reports a failure */
        return pki_write(records, unit, 0644, buf_bytes(paths), reterr);
    }
    const enum status st =
        pki_exists(records, unit) ? pki_delete(records, unit, reterr) : ST_OK;
    /* Remove the directory if it is empty. It may still hold the list of
     * another keelfs service's mount points. */
    (void)rmdir(records);
    return st;
}

void mount_points_set(const struct machine *m, const char *unit,
                      const char *const *paths, size_t count)
{
    struct buf current = {0};
    struct fault why;
    for (size_t i = 0; i < count; i++) {
        char path[PATH_MAX];
        /* Skip an unusable path; the service itself reports it. */
        if (make_canonical(paths[i], path)) {
            buf_append(&current,
                       (struct bytes){(const uint8_t *)path, strlen(path) + 1});
        }
    }
    release_former(m, unit, &current);
    if (record(m, unit, &current, &why) != ST_OK) {
        log_warn("the mount points are not protected: %s", why.text);
        buf_clear(&current);
    }
    for (size_t at = 0; at < current.size;) {
        const char *path = (const char *)current.data + at;
        const int error = set_immutable(path, true);
        if (error != 0) {
            log_warn("cannot make the mount point '%s' immutable: %s; while "
                     "nothing is mounted there, writes go to the local disk",
                     path, strerror(error));
        }
        at += strlen(path) + 1;
    }
    buf_fini(&current);
}
