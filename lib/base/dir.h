/* Lists directories, and removes trees. */
#ifndef LIB_BASE_DIR_H
#define LIB_BASE_DIR_H

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

/* A directory that could not be opened has no entries. */
struct dir {
    DIR *stream;
    int fd;    /* for openat() and the like; -1 if it is not open */
    int error; /* the errno of a failure to open or read it, or 0 */
};

static inline struct dir dir_open(const char *path);
/* Fails if `name` is a symbolic link. `at` may be AT_FDCWD. */
static inline struct dir dir_open_at(int at, const char *name);
/* Takes over a descriptor. If that is negative, errno says why. */
static inline struct dir dir_of(int fd);
/* Keeps errno. */
static inline void dir_close(struct dir *d);
/* Declares a directory that is closed when its scope ends, like scoped_buf. */
#define scoped_dir __attribute__((cleanup(dir_close))) struct dir

/* Returns the next name other than "." and "..", which is valid until the next
 * call, or NULL at the end or after an error. */
static inline const char *dir_next(struct dir *d);
#define dir_each(name, d)                                                      \
    for (const char *(name); ((name) = dir_next(d)) != NULL;)

/* Whether it can be read, and has no names but those that match `except`, an
 * extended pattern of fnmatch() that may be "". */
static inline bool dir_is_empty(struct dir *d, const char *except);

/* Removes a file or a tree as far as possible. It follows no symbolic link at
 * or below the last name of `path`, and enters no mount below it. Returns 0,
 * also if nothing is there, or the errno of the first failure. */
static inline int tree_remove(int at, const char *path);

/* --- implementation --- */

#define DIR_OPEN_FLAGS (O_RDONLY | O_DIRECTORY | O_CLOEXEC)

static inline struct dir dir_of(int fd)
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

static inline struct dir dir_open(const char *path)
{
    return dir_of(open(path, DIR_OPEN_FLAGS));
}

static inline struct dir dir_open_at(int at, const char *name)
{
    return dir_of(openat(at, name, DIR_OPEN_FLAGS | O_NOFOLLOW));
}

static inline void dir_close(struct dir *d)
{
    const int error = errno;
    if (d->stream != NULL) {
        (void)closedir(d->stream);
    }
    d->stream = NULL;
    d->fd = -1;
    errno = error;
}

static inline const char *dir_next(struct dir *d)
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

static inline bool dir_is_empty(struct dir *d, const char *except)
{
    dir_each (name, d) {
        if (fnmatch(except, name, FNM_EXTMATCH) != 0) {
            return false;
        }
    }
    return d->error == 0;
}

static inline int dir_remove_name(int at, const char *name, int flags)
{
    return unlinkat(at, name, flags) == 0 || errno == ENOENT ? 0 : errno;
}

/* NOLINTNEXTLINE(misc-no-recursion): the limit on descriptors ends it */
static inline int dir_remove_tree(int at, const char *name, bool is_top)
{
    /* A mount point gives EBUSY, even if it is not empty. */
    int error = dir_remove_name(at, name, AT_REMOVEDIR);
    if (error == ENOTDIR) {
        return dir_remove_name(at, name, 0);
    }
    const bool has_entries = error == ENOTEMPTY || error == EEXIST;
    if (error == 0 || !(has_entries || is_top)) {
        return error;
    }
    scoped_dir dir = dir_open_at(at, name);
    error = 0;
    dir_each (entry, &dir) {
        const int result = dir_remove_tree(dir.fd, entry, false);
        error = error != 0 ? error : result;
    }
    const int result = dir_remove_name(at, name, AT_REMOVEDIR);
    return error != 0 ? error : result;
}

static inline int tree_remove(int at, const char *path)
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
    return dir_remove_tree(at, name, true);
}

#endif
