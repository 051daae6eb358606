/* Finds the name that a file or directory of an old revision has at a later
 * one.
 *
 * The store has no index from an inode to its name, so the mount collects the
 * renames with one watch, which starts on first use. That watch also collects
 * the removals (removals.h). A directory's name ends in '/'. */
#ifndef FS_CONTROL_RENAMES_H
#define FS_CONTROL_RENAMES_H

#include "fs/control/removals.h"
#include "fs/core/internal.h"

struct fs_renames;

struct fs_renames *fs_renames_new(struct fs *fs);
/* Stops all requests to the store. Called when the mount closes. */
void fs_renames_stop(struct fs_renames *r);
void fs_renames_free(struct fs_renames *r);

/* Starts to collect the renames after revision `then`, which must not be
 * compacted. Returns ST_COMPACTED if there are too many renames, or the error
 * of a watch that has just failed. */
enum status fs_renames_collect(struct fs_renames *r, int64_t then,
                               int64_t now) MUST_USE;

enum fs_renames_state {
    FS_RENAMES_UNCOLLECTED, /* call fs_renames_collect() */
    FS_RENAMES_PENDING,     /* call again a little later */
    FS_RENAMES_DENIED,      /* by the permissions at a removal */
    FS_RENAMES_FOLLOWED
};
/* Applies the renames between *revision and `now` to `name`, and advances
 * *revision. One call does a bounded amount of work. `now` must be a revision
 * from a response of fs->kv. */
enum fs_renames_state fs_renames_follow(struct fs_renames *r,
                                        const struct fs_removals_query *q,
                                        struct buf *name, int64_t *revision,
                                        int64_t now);
/* They cover the same revisions as the renames, until the event loop runs. */
const struct fs_removals *fs_renames_removals(const struct fs_renames *r);

/* Whether the watch receives renames of `name`. The mount cannot follow a file
 * that has left its prefix, or whose new name the server hides. */
bool fs_renames_sees(const struct fs_renames *r, struct bytes name);

#endif
