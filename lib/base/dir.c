#include "lib/base/dir.h"

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define OPEN_FLAGS (O_RDONLY | O_DIRECTORY | O_CLOEXEC)

struct dir dir_of(int fd)
{
    DIR *stream = fd >= 0 ? fdopendir(fd) : NULL;
    if (stream != NULL) {
        return (struct dir){.stream = stream, .fd = fd};
    }
    const struct dir failed = {.fd = -1, .error = errno};
    if (fd >= 0) {
        (void)close(fd);
    }
    return failed;
}

struct dir dir_open(const char *path)
{
    return dir_of(open(path, OPEN_FLAGS));
}

struct dir dir_open_at(int at, const char *name)
{
    return dir_of(openat(at, name, OPEN_FLAGS | O_NOFOLLOW));
}

void dir_close(struct dir *d)
{
    const int error = errno;
    if (d->stream != NULL) {
        (void)closedir(d->stream);
    }
    d->stream = NULL;
    d->fd = -1;
    errno = error;
}

const char *dir_next(struct dir *d)
{
    while (d->stream != NULL && d->error == 0) {
        errno = 0;
        const struct dirent *e = readdir(d->stream);
        if (e == NULL) {
            d->error = errno;
            break;
        }
        if (strcmp(e->d_name, ".") != 0 && strcmp(e->d_name, "..") != 0) {
            return e->d_name;
        }
    }
    return NULL;
}

bool dir_is_empty(struct dir *d, const char *except)
{
    dir_each (name, d) {
        if (fnmatch(except, name, FNM_EXTMATCH) != 0) {
            return false;
        }
    }
    return d->error == 0;
}

int dir_sync(int directory)
{
    scoped_dir dir = dir_open_at(directory, ".");
    return dir.fd >= 0 && fsync(dir.fd) != 0 ? errno : dir.error;
}

static int remove_name(int at, const char *name, int flags)
{
    return unlinkat(at, name, flags) == 0 || errno == ENOENT ? 0 : errno;
}

/* NOLINTNEXTLINE(misc-no-recursion): the limit on descriptors ends it */
static int remove_tree(int at, const char *name, bool is_top)
{
    /* A mount point gives EBUSY, even if it is not empty. */
    int error = remove_name(at, name, AT_REMOVEDIR);
    if (error == ENOTDIR) {
        return remove_name(at, name, 0);
    }
    const bool has_entries = error == ENOTEMPTY || error == EEXIST;
    if (error == 0 || !(has_entries || is_top)) {
        return error;
    }
    scoped_dir dir = dir_open_at(at, name);
    error = 0;
    dir_each (entry, &dir) {
        const int result = remove_tree(dir.fd, entry, false);
        error = error != 0 ? error : result;
    }
    const int result = remove_name(at, name, AT_REMOVEDIR);
    return error != 0 ? error : result;
}

int tree_remove(int at, const char *path)
{
    char name[PATH_MAX];
    size_t size = strlen(path);
    /* With a slash at its end, a link would be followed. */
    while (size > 1 && path[size - 1] == '/') {
        size--;
    }
    if (size >= sizeof name) {
        return ENAMETOOLONG;
    }
    (void)snprintf(name, sizeof name, "%.*s", (int)size, path);
    return remove_tree(at, name, true);
}
