/* Reads, writes and removes directory trees on disk. No function follows a
 * symbolic link inside a tree. */
#ifndef CMD_CTL_DEPLOY_TREE_H
#define CMD_CTL_DEPLOY_TREE_H

#include <limits.h>

#include "cmd/ctl/deploy/release.h"

/* Whether tree_read() leaves out this name: .git and editors' own files. */
bool tree_skips(const char *name);
/* The caller finalizes *ret, even after a failure. */
enum status tree_read(const char *path, struct release *ret,
                      struct fault *reterr) MUST_USE;
/* Creates the directory `path`, and syncs everything in it. After a failure,
 * nothing is left. */
enum status tree_write(const struct release *r, const char *path,
                       struct fault *reterr) MUST_USE;
/* Removes as much as it can. `at` is a directory's descriptor or AT_FDCWD. */
void tree_remove(int at, const char *path);

/* Syncs the directory that holds `path`. Returns 0 or an errno. */
int tree_sync_parent(const char *path);
/* Returns whether the path is on a keelfs mount, and then gives the mount
 * point, or "" if only bind mounts of subdirectories exist. */
bool tree_is_on_keelfs(const char *path, char ret_mount[PATH_MAX]);

#endif
