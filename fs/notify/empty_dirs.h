/* Directories that exist by their keys alone, after the last key has gone.
 *
 * A program may be at home there: it watches the directory, works in it, or has
 * it open.  As long as one is, the mount shows the directory, empty; keys that
 * come back find it there, and its watchers hear them.
 *
 *   last key gone -> empty -> nobody holds it: removed, which is replayed
 *                      |  ^       |
 *                      |  +-------+ somebody does: looked at again later
 *                      +-> a key is back, or somebody removes it
 *
 * Once a hidden process has used the mount, the kernel is made to drop the name
 * instead, and the directory is removed when the kernel forgets it.
 *
 * What this mount's own call has emptied is kept, held or not, and so are the
 * directories above it: a script may fill it again at any time. Beyond
 * FS_EMPTY_KEPT_MAX the oldest are treated like the others.
 */
#ifndef FS_NOTIFY_EMPTY_DIRS_H
#define FS_NOTIFY_EMPTY_DIRS_H

#include "fs/core/inode.h"
#include "fs/core/path.h"
#include "fs/proc/dir_holders.h"

#define FS_EMPTY_KEPT_MAX 4096

struct fs_linger {
    struct list kept;  /* the empty ones that are kept, oldest first */
    struct list nodes; /* the other empty ones */
    struct fs_timer alarm;
    bool looks;
    struct fs_look look;
};

void fs_linger_init(struct fs *fs);
void fs_linger_fini(struct fs *fs);

/* The last key of the directory that begins so has gone; `own`: by this mount's
 * own call.  False: it does not stay. */
bool fs_linger_begin(struct fs *fs, struct bytes beginning, bool own) MUST_USE;
/* Keeps a directory that has no key. */
void fs_linger_keep(struct fs *fs, struct bytes beginning);
/* Whether an empty directory is kept anywhere below that beginning. */
bool fs_linger_any_below(const struct fs *fs, struct bytes beginning);
/* Iterates over all empty directories below it: from NULL until NULL. */
struct fs_node *fs_linger_next_below(const struct fs *fs,
                                     struct bytes beginning,
                                     const struct fs_node *after);
/* Those go, since the directory that they are in does. */
void fs_linger_end_below(struct fs *fs, struct bytes beginning);
/* The kernel has forgotten the empty directory. */
void fs_linger_forgotten(struct fs *fs, struct fs_node *n);
/* It is one of them by what another process knows; it is looked at anew. */
void fs_linger_go_on(struct fs *fs, struct fs_node *n);
/* A key is back. */
void fs_linger_back(struct fs *fs, struct fs_node *n);
/* The empty directory goes, with those in it. `tells`: watchers are to hear it.
 */
void fs_linger_end(struct fs *fs, struct fs_node *n, bool tells);
/* False: whether somebody holds it is being looked at; its waiters are woken
 * when that is known. */
bool fs_linger_is_sure(const struct fs *fs, const struct fs_node *n);
/* The thread has answered. */
void fs_linger_looked(struct fs *fs);

#endif
