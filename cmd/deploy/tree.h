/* Reads and writes directory trees on disk. No function follows a
 * symbolic link inside a tree, or one that another user could have placed on
 * the way to it (lib/base/safe_path.h). */
#ifndef CMD_DEPLOY_TREE_H
#define CMD_DEPLOY_TREE_H

#include <limits.h>

#include "cmd/deploy/release.h"

/* Returns true if tree_read() skips this name: .git, .keelfs, and editors' swap
 * and backup files. */
bool tree_skips(const char *name);
/* Reads a tree into *ret. Call release_fini() on *ret even after a failure. */
enum status tree_read(const char *path, struct release *ret,
                      struct fault *reterr) MUST_USE;
/* The same for an open directory. `path` is its name in messages. */
enum status tree_read_open(int fd, const char *path, struct release *ret,
                           struct fault *reterr) MUST_USE;
/* Reads a directory that is in use, without files that are special or
 * unreadable. If `only` is not NULL, it instead reads exactly those paths that
 * one of the two releases has. */
enum status tree_read_live(int fd, const char *path,
                           const struct release *const only[2],
                           struct release *ret, struct fault *reterr) MUST_USE;
/* Writes the release to the new directory `path`, whose parent is open as `at`,
 * and syncs it. After a failure, the directory is removed again. */
enum status tree_write(const struct release *r, int at, const char *path,
                       struct fault *reterr) MUST_USE;

/* Creates a file, directory or link that only this user can use, and does not
 * sync it. Returns 0 or an errno. */
int tree_create_file(int top, const struct release_file *f);
enum tree_role {
    TREE_NEW,
    TREE_COPY,    /* it goes without its ACL if that cannot be set */
    TREE_EXISTING /* it keeps the labels that it has */
};
/* Gives the file its owner, as far as this user may, and its labels and mode,
 * and syncs it. Returns 0 or an errno. */
int tree_protect(int top, const struct release_file *f, enum tree_role role);
/* Returns false if nothing is at the relative path or in the way of it. */
bool tree_has(int top, const char *path);
/* Opens the directory that holds a relative path, with O_PATH. Returns -1 and
 * sets errno on failure. */
int tree_open_parent(int top, const char *path);

#endif
