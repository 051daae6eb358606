#include "lib/pki/files.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "lib/base/file.h"
#include "lib/pki/fields.h"

#define FILE_SIZE_MAX ((size_t)1 << 20)
#define ACL_XATTR     "system.posix_acl_access"

char *pki_path(const char *dir, const char *name, char ret[PATH_MAX])
{
    if (snprintf(ret, PATH_MAX, "%s/%s", dir, name) >= PATH_MAX) {
        ret[0] = '\0';
    }
    return ret;
}

bool pki_exists(const char *dir, const char *name)
{
    char path[PATH_MAX];
    return access(pki_path(dir, name, path), F_OK) == 0;
}

enum status pki_read(const char *dir, const char *name, struct buf *ret,
                     struct fault *reterr)
{
    char path[PATH_MAX];
    buf_clear(ret);
    const int fd =
        open(pki_path(dir, name, path), O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    int error = fd < 0 ? errno : file_read_rest(fd, ret, FILE_SIZE_MAX);
    if (fd >= 0) {
        (void)close(fd);
    }
    if (ret->size > FILE_SIZE_MAX) {
        error = EFBIG;
    }
    (void)fields_text(ret);
    return error == 0 ? ST_OK
                      : fault_sys(reterr, error, "cannot read '%s'", path);
}

static int sync_directory(const char *dir)
{
    const int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    const int error = fd >= 0 && fsync(fd) == 0 ? 0 : errno;
    if (fd >= 0) {
        (void)close(fd);
    }
    return error;
}

/* Gives the open file the permissions of the file at `model`, or `mode` if
 * there is no such file. */
static int set_permissions(int fd, mode_t mode, const char *model)
{
    char acl[4096];
    struct stat old;
    if (model == NULL || stat(model, &old) != 0) {
        return fchmod(fd, mode) == 0 ? 0 : errno;
    }
    const ssize_t size = getxattr(model, ACL_XATTR, acl, sizeof acl);
    if (fchown(fd, old.st_uid, old.st_gid) != 0 ||
        fchmod(fd, old.st_mode & 0777) != 0 ||
        (size > 0 && fsetxattr(fd, ACL_XATTR, acl, (size_t)size, 0) != 0)) {
        return errno;
    }
    return 0;
}

static int fill(int fd, struct bytes contents)
{
    while (contents.size > 0) {
        const ssize_t size = write(fd, contents.data, contents.size);
        if (size < 0) {
            return errno;
        }
        contents = bytes_after(contents, (size_t)size);
    }
    return fsync(fd) == 0 ? 0 : errno;
}

static enum status replace(const char *dir, const char *name, mode_t mode,
                           const char *model, struct bytes contents,
                           struct fault *reterr)
{
    char path[PATH_MAX], part[PATH_MAX];
    struct buf old = {0};
    const bool is_same = pki_read(dir, name, &old, NULL) == ST_OK &&
                         bytes_equal(buf_bytes(&old), contents);
    buf_fini(&old);
    if (is_same) {
        return ST_OK;
    }
    (void)pki_path(dir, name, path);
    const int fd = mkostemp(pki_path(dir, ".new-XXXXXX", part), O_CLOEXEC);
    if (fd < 0) {
        return fault_sys(reterr, errno, "cannot write '%s'", path);
    }
    int error = set_permissions(fd, mode, model);
    error = error == 0 ? fill(fd, contents) : error;
    (void)close(fd); /* fill() has already synced the data */
    if (error == 0 && rename(part, path) != 0) {
        error = errno;
    }
    if (error != 0) {
        (void)unlink(part);
    } else {
        error = sync_directory(dir);
    }
    return error == 0 ? ST_OK
                      : fault_sys(reterr, error, "cannot write '%s'", path);
}

enum status pki_write(const char *dir, const char *name, mode_t mode,
                      struct bytes contents, struct fault *reterr)
{
    return replace(dir, name, mode, NULL, contents, reterr);
}

enum status pki_update(const char *dir, const char *name, mode_t mode,
                       struct bytes contents, struct fault *reterr)
{
    char path[PATH_MAX];
    return replace(dir, name, mode, pki_path(dir, name, path), contents,
                   reterr);
}

enum status pki_delete(const char *dir, const char *name, struct fault *reterr)
{
    char path[PATH_MAX];
    const int error =
        unlink(pki_path(dir, name, path)) == 0 ? sync_directory(dir) : errno;
    return error == 0 || error == ENOENT
               ? ST_OK
               : fault_sys(reterr, error, "cannot delete '%s'", path);
}
