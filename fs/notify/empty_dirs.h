/* Directories without a marker that stay after their last key is deleted.
 *
 * A process may hold such a directory: watch it, have it open, or use it as its
 * working directory. While one does, the mount shows the directory as empty, so
 * that its watchers see the next file that is created in it.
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
 * are its parents, because a script may fill it again at any time. If more than
 * FS_EMPTY_KEPT_MAX are kept, the oldest stay only while they have a holder. A
 * directory that is local or contains local names (fs/core/local.h) always
 * stays. */
#ifndef FS_NOTIFY_EMPTY_DIRS_H
#define FS_NOTIFY_EMPTY_DIRS_H

#include "fs/core/inode.h"
#include "fs/core/path.h"
#include "fs/proc/dir_holders.h"

#define FS_EMPTY_KEPT_MAX 4096

struct fs_linger {
    /* Empty directories that remain visible even if no process uses them,
     * oldest first. */
    struct list kept;
    /* Empty directories that are removed once no process uses them. */
    struct list nodes;
    /* Those that the running scan covers. A directory that gets a key leaves
     * this list, so the scan's result does not apply to it. */
    struct list scanned;
    struct fs_timer alarm;
    int64_t pause_end_ns; /* before this, only a waiting call starts a scan */
    bool scanning;        /* a worker is scanning /proc for such processes */
    struct fs_look look;
};

void fs_linger_init(struct fs *fs);
void fs_linger_fini(struct fs *fs);

/* Called when the directory's last key was deleted. `own` means that a call of
 * this mount deleted it. Returns true if the mount keeps showing it as an empty
 * directory. */
bool fs_linger_begin(struct fs *fs, struct bytes prefix, bool own) MUST_USE;
/* Keeps showing a directory that has no key, even if no process uses it. */
void fs_linger_keep(struct fs *fs, struct bytes prefix);
/* Whether the prefix contains, at any depth, a directory kept by
 * fs_linger_keep() or a name that exists only on this mount. */
bool fs_linger_any_below(const struct fs *fs, struct bytes prefix);
/* Iterates over the empty directories below the prefix. Pass NULL as `after` to
 * get the first; returns NULL after the last. */
struct fs_node *fs_linger_next_below(const struct fs *fs, struct bytes prefix,
                                     const struct fs_node *after);
/* Removes the empty directories below the prefix, with replays. */
void fs_linger_end_below(struct fs *fs, struct bytes prefix);
/* Called when the kernel has forgotten the empty directory. Removes the
 * directory, unless the mount keeps it regardless of use (see
 * fs_linger_keep()). */
void fs_linger_forgotten(struct fs *fs, struct fs_node *n);
/* Adds an empty directory to fs_linger.kept or fs_linger.nodes. In the second
 * case, also schedules a scan of /proc for processes that use the directory. */
void fs_linger_go_on(struct fs *fs, struct fs_node *n);
/* Called when the empty directory has a key again. */
void fs_linger_back(struct fs *fs, struct fs_node *n);
/* Removes the empty directory and its subdirectories. The removal of the
 * subdirectories is always replayed, and that of `n` only if `notifies` is
 * set. */
void fs_linger_end(struct fs *fs, struct fs_node *n, bool notifies);
/* Returns false if it is time to check again whether any process uses the empty
 * directory. That check wakes the calls in n->waiters. */
bool fs_linger_is_sure(const struct fs *fs, const struct fs_node *n);
/* Whether listings show it. One that was held at the last check stays listed
 * during the next. */
bool fs_linger_is_listed(const struct fs *fs, const struct fs_node *n);
/* Starts that check soon, because a call has begun to wait for it. */
void fs_linger_hurry(struct fs *fs);
/* Called when the worker has finished scanning /proc for processes that use
 * empty directories. */
void fs_linger_looked(struct fs *fs);

#endif
