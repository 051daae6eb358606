#include "cmd/local/mount_points.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/server/immutable.h"
#include "lib/base/file.h"
#include "lib/base/log.h"

#define RECORDS "var/lib/keelfs-guard"

int mount_points_open_mount(const char *path)
{
    return immutable_has_mount(path)
               ? open(path, O_PATH | O_NOFOLLOW | O_CLOEXEC)
               : -1;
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
    (void)snprintf(part, sizeof part, "%.*s", (int)size, path);
    if (file_make_parents(part, 0755, NULL) == ST_OK) {
        (void)mkdir(part, 0755);
    }
    return realpath(part, ret) != NULL;
}

void mount_points_read(const struct machine *m, const char *unit,
                       struct buf *ret)
{
    char records[PATH_MAX];
    if (file_read(path_join(m->root, RECORDS, records), unit, ret, NULL) !=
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
    scoped_buf former = {0};
    mount_points_read(m, unit, &former);
    for (size_t at = 0; at < former.size;) {
        const char *path = (const char *)former.data + at;
        const int error = path[0] != '/' || lists(current, path)
                              ? 0
                              : immutable_set(path, false);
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
}

static enum status record(const struct machine *m, const char *unit,
                          const struct buf *paths, struct fault *reterr)
{
    char records[PATH_MAX];
    (void)path_join(m->root, RECORDS, records);
    if (paths->size > 0) {
        (void)mkdir(records, 0755); /* file_write() reports a failure */
        return file_write(records, unit, 0644, buf_bytes(paths), reterr);
    }
    const enum status st =
        file_exists(records, unit) ? file_delete(records, unit, reterr) : ST_OK;
    /* Remove the directory if it is empty. It may still hold the list of
     * another keelfs service's mount points. */
    (void)rmdir(records);
    return st;
}

void mount_points_set(const struct machine *m, const char *unit,
                      const char *const *paths, size_t count)
{
    scoped_buf current = {0};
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
        const int error = immutable_set(path, true);
        if (error != 0) {
            log_warn("cannot make the mount point '%s' immutable: %s; while "
                     "nothing is mounted there, writes go to the local disk",
                     path, strerror(error));
        }
        at += strlen(path) + 1;
    }
}
