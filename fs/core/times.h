/* mtime and ctime.
 *
 * The mount that serves a call reads its clock, and commits that time with the
 * change, in the attribute record. The store's commit time is used for changes
 * that write no attribute record: a put through the API, a rename, a change of
 * a directory's entries. So all mounts compute the same times from the same
 * item. */
#ifndef FS_CORE_TIMES_H
#define FS_CORE_TIMES_H

#include "fs/core/inode.h"

/* Returns the timestamp for a change: this machine's time, but later than
 * `after_ns` and than every change that the mount has received. Times that
 * fs_clock_doubts() are ignored. */
int64_t fs_clock_next(struct fs *fs, int64_t after_ns);
void fs_clock_saw(struct fs *fs, int64_t time_ns);
void fs_clock_saw_item(struct fs *fs, const struct kv_item *item);
/* Whether the time is so far ahead that it must come from a wrong clock. */
bool fs_clock_doubts(const struct fs *fs, int64_t time_ns);

int64_t fs_mtime_of(const struct fs_node *n);
int64_t fs_ctime_of(const struct fs_node *n);

/* Like fs_raises_of(), for a version that this mount sees as a new file or a
 * new value. That version may stand for several revisions, if the mount has
 * caught up without the history. */
uint32_t fs_raises_of_write(const struct kv_item *item);

/* Prepares `r` as the attribute record of the inode's next version, with the
 * inode's current times. */
void fs_times_keep(const struct fs *fs, const struct fs_node *n,
                   struct fs_record *r);
/* Like fs_times_keep(), but advances the ctime, as a change of attributes
 * does. */
void fs_times_change(struct fs *fs, const struct fs_node *n,
                     struct fs_record *r);
/* Applies the unpublished attributes `pending` to `r`, the inode's attribute
 * record. A pending write gets a later mtime if another write was committed
 * after it. */
void fs_times_merge(const struct fs_node *n, const struct fs_record *pending,
                    struct fs_record *r);

#endif
