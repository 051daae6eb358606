/* Directories without a marker that stay after their last key is deleted.
 *
 * A process may hold such a directory: watch it, work in it or have it open.
 * While one does, the mount shows the directory as empty, so that its watchers
 * see the next file that is created in it.
 *
 *   last key deleted -> EMPTY -> no holder: removed, with a replay
 *                        |  ^       |
 *                        |  +-------+ held: checked again later
 *                        +-> it gets a key, or rmdir removes it
 *
 * Once a hidden process has used the mount, the kernel is made to drop the name
 * instead, and the directory is removed when the kernel forgets it.
 *
 * A directory that this mount has emptied is kept even without a holder, and so
 * are its parents, because a script may fill it again at any time. Beyond
 * FS_EMPTY_KEPT_MAX the oldest are treated like the others. A directory that is
 * local or contains local names (fs/core/local.h) always stays.
 */
#ifndef FS_NOTIFY_EMPTY_DIRS_H
#define FS_NOTIFY_EMPTY_DIRS_H

#include "fs/core/inode.h"
#include "fs/core/path.h"
#include "fs/proc/dir_holders.h"

#define FS_EMPTY_KEPT_MAX 4096

struct fs_linger {
    struct list kept;  /* the kept directories, oldest first */
    struct list nodes; /* the other empty directories */
    struct fs_timer alarm;
    bool scanning; /* a worker is searching for holders */
    struct fs_look look;
};

void fs_linger_init(struct fs *fs);
void fs_linger_fini(struct fs *fs);

/* The directory's last key was deleted; `own`: by a call of this mount. Returns
 * whether the directory stays. */
bool fs_linger_begin(struct fs *fs, struct bytes prefix, bool own) MUST_USE;
/* Keeps a directory that has no key. */
void fs_linger_keep(struct fs *fs, struct bytes prefix);
/* Whether a kept directory or a local name is below the prefix, at any depth.
 */
bool fs_linger_any_below(const struct fs *fs, struct bytes prefix);
/* Iterates over the empty directories below the prefix, from NULL until NULL.
 */
struct fs_node *fs_linger_next_below(const struct fs *fs, struct bytes prefix,
                                     const struct fs_node *after);
/* Removes the empty directories below the prefix, with replays. */
void fs_linger_end_below(struct fs *fs, struct bytes prefix);
/* The kernel has forgotten the empty directory. */
void fs_linger_forgotten(struct fs *fs, struct fs_node *n);
/* Puts an EMPTY directory on its list, and schedules a scan unless it is kept.
 */
void fs_linger_go_on(struct fs *fs, struct fs_node *n);
/* The directory has a key again. */
void fs_linger_back(struct fs *fs, struct fs_node *n);
/* Removes the empty directory and those in it. `notifies`: its own removal is
 * replayed too. */
void fs_linger_end(struct fs *fs, struct fs_node *n, bool notifies);
/* False while a scan for its holders is due. The scan wakes its waiters. */
bool fs_linger_is_sure(const struct fs *fs, const struct fs_node *n);
/* The worker has finished the scan. */
void fs_linger_looked(struct fs *fs);

#endif
