/* Lists directories, and removes trees. */
#ifndef LIB_BASE_DIR_H
#define LIB_BASE_DIR_H

#include <dirent.h>

/* A directory that could not be opened has no entries. */
struct dir {
    DIR *stream;
    int fd;    /* for openat() and the like; -1 if it is not open */
    int error; /* the errno of a failure to open or read it, or 0 */
};

struct dir dir_open(const char *path);
/* Fails if `name` is a symbolic link. `at` may be AT_FDCWD. */
struct dir dir_open_at(int at, const char *name);
/* Takes over a descriptor. If that is negative, errno says why. */
struct dir dir_of(int fd);
/* Keeps errno. */
void dir_close(struct dir *d);
/* Declares a directory that is closed when its scope ends, like scoped_buf. */
#define scoped_dir __attribute__((cleanup(dir_close))) struct dir

/* Returns the next name other than "." and "..", which is valid until the next
 * call, or NULL at the end or after an error. */
const char *dir_next(struct dir *d);
#define dir_each(name, d)                                                      \
    for (const char *(name); ((name) = dir_next(d)) != NULL;)

/* Whether it can be read, and has no names but those that match `except`, an
 * extended pattern of fnmatch() that may be "". */
bool dir_is_empty(struct dir *d, const char *except);

/* Syncs a directory, which may be open with O_PATH. Returns 0 or an errno. */
int dir_sync(int directory);

/* Removes a file or a tree as far as possible. It follows no symbolic link at
 * or below the last name of `path`, and enters no mount below it. Returns 0,
 * also if nothing is there, or the errno of the first failure. */
int tree_remove(int at, const char *path);

#endif
