/* The feed: what the store tells this mount, before any answer shows it.
 *
 * Each revision brings the inode table up to date, at once, and becomes
 * operations to be replayed for inotify (fs/notify/replay.h), where somebody
 * here has looked at the directory that it is about. */
#ifndef FS_NOTIFY_WATCH_H
#define FS_NOTIFY_WATCH_H

#include "fs/file/handle.h"

/* With what follows that revision; 0: with what comes now. */
void fs_feed_begin(struct fs *fs, int64_t after);
/* The one that was told last; 0: the table knows nothing. */
int64_t fs_feed_revision(const struct fs *fs);
void fs_feed_end(struct fs *fs);

struct fs_move {
    struct bytes from, to; /* empty: there is none */
    bool swaps;
};

/* The directory that another client's revision renames or exchanges. */
struct fs_move fs_feed_find_move(struct fs *fs, const struct kv_event *events,
                                 size_t count);

/* A draft has been published, which its writers have not been told by the
 * kernel. */
void fs_feed_published(struct fs *fs, struct fs_node *n,
                       enum fs_publish_cause cause);
/* A commit of this mount created the key after its inode had ended: another
 * mount created and removed the name meanwhile. Reports the new file. */
void fs_feed_recreated(struct fs *fs, const struct kv_item *created);
/* A file that was made here, and will never be published, is about to end. */
void fs_feed_unmade(struct fs *fs, struct fs_node *n);
/* The kernel's idea of the file's size may be an unpublished one, and there
 * are readers whose page cache depends on it. */
void fs_feed_refresh(struct fs *fs, struct fs_node *n);

#endif
