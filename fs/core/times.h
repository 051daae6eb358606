/* mtime and ctime.
 *
 * The mount that serves a call takes its time, and commits it with the change
 * in the attribute record.  The store's commit times stand in for whatever
 * happened without a record: a put over the API, a rename, a directory's
 * entries.  So all mounts compute the same times from the same item.
 */
#ifndef FS_CORE_TIMES_H
#define FS_CORE_TIMES_H

#include "fs/core/inode.h"

/* The time of a call: this machine's clock, but later than `after_ns` and than
 * every change that the mount has seen. */
int64_t fs_clock_next(struct fs *fs, int64_t after_ns);
void fs_clock_saw(struct fs *fs, int64_t time_ns);

int64_t fs_mtime_of(const struct fs_node *n);
int64_t fs_ctime_of(const struct fs_node *n);

/* What fs_record.sum must be for the times to hold. */
uint32_t fs_times_sum(const struct kv_item *item);
/* Drops from the item's record what belongs to an earlier version, and makes
 * changed_ns the ctime; 0: that is item->mtime_ns. */
void fs_times_resolve(const struct kv_item *item, struct fs_record *r);
/* The enum fs_raises of the call that made this version; 0: not known. */
uint32_t fs_raises_of(const struct kv_item *item);

/* Prepares `r` as the record of the node's next version, with the times that
 * the node has now. */
void fs_times_keep(const struct fs *fs, const struct fs_node *n,
                   struct fs_record *r);
/* The same for a change of attributes: ctime moves. */
void fs_times_change(struct fs *fs, const struct fs_node *n,
                     struct fs_record *r);
/* Applies unpublished attributes to `r`, the node's record.  A write gets a
 * later mtime if another was committed since. */
void fs_times_merge(const struct fs_node *n, const struct fs_record *pending,
                    struct fs_record *r);

#endif
