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
/* Begins the watch if fs_feed_begin() had to defer that. */
void fs_feed_resume(struct fs *fs);
/* Records and returns the revision that the inode table has reached. Do not
 * call it from a callback of the store. */
int64_t fs_feed_settle(struct fs *fs);
/* Returns false while a revision is only partly applied to the inode table. It
 * may be called at any time. */
bool fs_feed_is_settled(const struct fs *fs, int64_t *ret_revision);
void fs_feed_end(struct fs *fs);

/* Reports a publication to watchers, since the kernel raises no event for it.
 */
void fs_feed_published(struct fs *fs, struct fs_node *n,
                       enum fs_publish_cause cause, bool after_close);
/* Raises CLOSE_WRITE, for a close whose own event may have missed the watchers.
 */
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
