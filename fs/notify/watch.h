/* The feed: the mount's watch on the store, which delivers each revision before
 * any response shows it (fs-F7).
 *
 * A revision updates the inode table at once. It is also replayed for inotify
 * (fs/notify/replay.h) if a process has looked up a directory that it affects.
 */
#ifndef FS_NOTIFY_WATCH_H
#define FS_NOTIFY_WATCH_H

#include "fs/file/handle.h"

/* Starts the watch after revision `after`, or at the current revision if
 * `after` is 0. */
void fs_feed_begin(struct fs *fs, int64_t after);
/* The last revision delivered, or 0 while there is no watch. */
int64_t fs_feed_revision(const struct fs *fs);
/* Starts the watch if fs_feed_begin() could not, because the remote mount had
 * not loaded its keys yet. */
void fs_feed_resume(struct fs *fs);
/* Records and returns the revision that the inode table has reached. Do not
 * call it from a callback of the store. */
int64_t fs_feed_settle(struct fs *fs);
/* Sets *ret_revision to the last revision recorded for the inode table. Returns
 * false while a revision is only partly applied to the table. Unlike
 * fs_feed_settle(), this function may be called at any time. */
bool fs_feed_is_settled(const struct fs *fs, int64_t *ret_revision);
void fs_feed_end(struct fs *fs);

/* Reports a publication to watchers, since the kernel raises no event for it.
 */
void fs_feed_published(struct fs *fs, struct fs_node *n,
                       enum fs_publish_cause cause, bool after_close);
/* Replays a close of the file to raise IN_CLOSE_WRITE. Called when the kernel's
 * event for the real close may not have reached the file's watchers. */
void fs_feed_closed(struct fs *fs, struct fs_node *n);
/* Replays the creation of a file that local watchers last saw removed. For
 * example, another mount may create and remove the name while this mount's
 * commit of the key is in flight. */
void fs_feed_recreated(struct fs *fs, const struct kv_item *created);
/* Reports the removal of a new file that will never be published. */
void fs_feed_unmade(struct fs *fs, struct fs_node *n);
/* Makes the kernel fetch the file's size again, because its cached size may
 * come from unpublished writes. Other readers that use the page cache depend on
 * that size. */
void fs_feed_refresh(struct fs *fs, struct fs_node *n);

#endif
