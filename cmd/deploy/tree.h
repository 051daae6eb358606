/* Reads, writes and removes directory trees on disk. No function follows a
 * symbolic link inside a tree. */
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
/* Writes the release to the new directory `path`, and syncs it. After a
 * failure, the directory is removed again. */
enum status tree_write(const struct release *r, const char *path,
                       struct fault *reterr) MUST_USE;
/* Removes the tree, and ignores errors. `at` is a directory's descriptor or
 * AT_FDCWD. */
void tree_remove(int at, const char *path);

/* Syncs the directory that holds `path`. Returns 0 or an errno. */
int tree_sync_parent(const char *path);
/* Returns true if the path is on a keelfs mount. ret_mount is then the mount
 * point, or "" if only subdirectories of that mount are bind-mounted here. */
bool tree_is_on_keelfs(const char *path, char ret_mount[PATH_MAX]);

#endif
