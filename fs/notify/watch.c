/* The mount's watch on the store, and the replays of its own publications. */

#include "fs/notify/watch.h"

#include <stdlib.h>

#include "fs/core/attr.h"
#include "fs/core/local.h"
#include "fs/core/target.h"
#include "fs/core/times.h"
#include "fs/notify/inode_private.h"
#include "fs/notify/invalidation.h"
#include "fs/notify/replay.h"
#include "fs/notify/revision.h"
#include "lib/base/must.h"

#define REWATCH_NS 20000000LL

struct fs_feed {
    struct fs *fs;
    struct kv_watch watch;
    struct buf end;
    bool watching;
    /* The watch starts only once the remote mount has loaded its copy of the
     * keys. */
    bool is_deferred;
    /* A revision is being applied, so the inode table has only part of it. */
    bool is_taking;
    /* A local call made one of the revisions of this loop iteration. */
    bool has_raised;
    /* The inode table includes all changes up to this revision. */
    int64_t revision;
    /* Why the watch ended, or NULL if it has not ended. */
    const char *trouble;
    struct fs_timer retry;
};

/* Marks the directories for which crash recovery may have to report lost
 * inotify events. Several local calls can complete in one loop iteration, and
 * the kernel raises each call's events only when it gets that call's reply. But
 * the journal records the revisions of all these calls as handled before the
 * first reply. After a crash between the replies, the events of the unanswered
 * calls would be neither raised nor replayed. */
static void note_unanswered(struct fs_feed *feed, const struct fs_revision *t)
{
    for (size_t i = 0; feed->has_raised && i < t->count; i++) {
        const struct kv_event *e = &t->events[i];
        struct bytes key = e->item.key;
        key.size -= fs_key_is_marker(key);
        struct fs_node *in =
            e->item.version > 1 && e->moved_from.size == 0
                ? NULL
                : fs_node_find(t->fs, true, fs_key_group(key, 0));
        if (in != NULL) {
            in->unanswered_in = t->revision;
            fs_node_touch(t->fs, in);
        }
    }
    feed->has_raised = true;
}

static void on_events(struct kv_watch *watch, const struct kv_event *events,
                      size_t count, struct kv_header header)
{
    struct fs_feed *feed = container_of(watch, struct fs_feed, watch);
    (void)header;
    for (size_t i = 0; i < count;) {
        struct fs_revision t = {.fs = feed->fs,
                                .events = events + i,
                                .revision = events[i].item.mod_revision,
                                .own = fs_is_maker(feed->fs, watch->maker),
                                .raised =
                                    watch->maker == fs_maker(feed->fs, false)};
        bool summarizes = false;
        while (i < count && events[i].item.mod_revision == t.revision) {
            summarizes |= events[i].summary;
            if (feed->fs->plain) { /* stock etcd has no modes */
                fs_note_lost_mode(feed->fs, &events[i].item);
            }
            fs_clock_saw_item(feed->fs, &events[i].item);
            i++;
            t.count++;
        }
        feed->fs->event_revision = summarizes ? 0 : t.revision;
        feed->fs->event_ns = events[i - 1].item.mtime_ns;
        feed->is_taking = true;
        fs_revision_take(&t);
        feed->is_taking = false;
        if (t.raised && t.fs->journal != NULL) {
            note_unanswered(feed, &t);
        }
        feed->revision = t.revision;
        feed->fs->event_revision = feed->fs->event_ns = 0;
        feed->fs->seen_revision = t.revision;
    }
}

/* --- starting, restarting and stopping the watch --- */

static void begin(struct fs_feed *feed, int64_t start_revision)
{
    static const uint8_t zero[1];
    const struct bytes prefix = buf_bytes(&feed->fs->prefix);
    const bool all = bytes_equal(prefix, bytes_of("/"));
    feed->watch = (struct kv_watch){
        .keys = {.key = all ? (struct bytes){zero, 1} : prefix,
                 .end = all ? (struct bytes){zero, 1} : buf_bytes(&feed->end)},
        .first = true,
        .start_revision = start_revision,
        .on_events = on_events,
        .on_end = feed->watch.on_end};
    feed->watching = true;
    kv_watch(feed->fs->kv, &feed->watch);
    feed->fs->seen_revision = fs_feed_revision(feed->fs);
    if (fs_status(feed->fs).header.revision >= start_revision - 1) {
        fs_root_refresh(feed->fs);
        fs_local_keep_directories(feed->fs);
    }
}

/* Detaches all inodes from their names, because the inode table may have missed
 * changes. Open files keep their contents, and all other names are looked up
 * again. */
static void lose_all(struct fs *fs)
{
    for (struct omap_node *at = omap_from(&fs->nodes_by_key, BYTES_NONE);
         at != NULL; at = omap_next(at)) {
        struct fs_node *n = container_of(at, struct fs_node, by_key);
        if (n->directory) {
            fs_replay_lost(fs, n);
        }
        fs_invalidate_lost(fs, n);
    }
    fs_nodes_end_all(fs);
    fs_replay_dispatch(fs);
}

static void on_retry(struct fs *fs, struct fs_timer *timer)
{
    (void)timer;
    if (fs_needs_invalidation(fs)) {
        lose_all(fs); /* the kernel may have cached names meanwhile */
    }
    begin(fs->feed, 0);
}

static void on_end(struct kv_watch *watch, enum status why,
                   int64_t compact_revision)
{
    struct fs_feed *feed = container_of(watch, struct fs_feed, watch);
    (void)compact_revision;
    feed->watching = false;
    if (why == ST_STOPPED) {
        return;
    }
    feed->trouble = status_text(why);
    lose_all(feed->fs);
    fs_timer_set(feed->fs, &feed->retry, feed->fs->now_ns + REWATCH_NS);
}

const char *fs_watch_trouble(const struct fs *fs)
{
    if (fs->replay != NULL && fs->replay->overflowed) {
        return "the inotify event queue overflowed (it holds a million "
               "changes, in an eighth of the memory limit), and some events "
               "were "
               "dropped; programs that watch this mount should rescan it";
    }
    return fs->feed == NULL || fs->feed->watching ? NULL : fs->feed->trouble;
}

void fs_feed_begin(struct fs *fs, int64_t after)
{
    struct fs_feed *feed = xcalloc(1, sizeof *feed);
    feed->fs = fs;
    feed->retry.fire = on_retry;
    feed->watch.on_end = on_end;
    fs_path_end(buf_bytes(&fs->prefix), &feed->end);
    fs->feed = feed;
    feed->revision = after;
    feed->is_deferred = after != 0;
    after != 0 ? fs_feed_resume(fs) : begin(feed, 0);
}

void fs_feed_resume(struct fs *fs)
{
    struct fs_feed *feed = fs->feed;
    if (!feed->is_deferred) {
        return;
    }
    const struct kv_status status = fs_status(fs);
    const int64_t after = feed->revision;
    const bool is_member = !fs_is_remote(fs);
    feed->is_deferred = !is_member && status.header.revision == 0;
    if (is_member && after + 1 >= status.compact_revision) {
        begin(feed, after + 1);
    } else if (!feed->is_deferred) {
        /* Compare the inode table with the store, even if the store is at
         * revision `after`. A remote mount loads its keys at that revision if
         * it can, but a cluster that was restored from a backup may have other
         * contents there. */
        fs->plain = status.plain;
        begin(feed, 0);
        fs_resync(fs, status.header.revision > after);
    }
}

int64_t fs_feed_settle(struct fs *fs)
{
    const int64_t revision = fs_feed_revision(fs);
    fs->feed->has_raised = false;
    fs->feed->revision = revision != 0 ? revision : fs->feed->revision;
    return fs->feed->revision;
}

bool fs_feed_is_settled(const struct fs *fs, int64_t *ret_revision)
{
    *ret_revision = fs->feed->revision;
    return !fs->feed->is_taking;
}

int64_t fs_feed_revision(const struct fs *fs)
{
    const struct fs_feed *feed = fs->feed;
    if (!feed->watching) {
        return feed->is_deferred ? feed->revision : 0;
    }
    /* After a crash, the store is older than the inode table until it has
     * replayed its WAL. */
    const int64_t watched = kv_watched(fs->kv, &feed->watch);
    const int64_t first = feed->watch.start_revision;
    return watched >= first ? watched : first - 1;
}

void fs_feed_end(struct fs *fs)
{
    struct fs_feed *feed = fs->feed;
    if (feed == NULL) {
        return;
    }
    if (feed->watching) {
        kv_unwatch(fs->kv, &feed->watch);
    }
    fs_timer_stop(fs, &feed->retry);
    buf_fini(&feed->end);
    free(feed);
    fs->feed = NULL;
}

/* --- replays of this mount's own changes --- */

void fs_feed_published(struct fs *fs, struct fs_node *n,
                       enum fs_publish_cause cause, bool after_close)
{
    const bool renames =
        cause == FS_PUBLISH_LATE && fs->options.events == FS_EVENTS_RENAME;
    const enum fs_op_type type = renames       ? FS_OP_REPLACE
                                 : after_close ? FS_OP_MODIFY
                                               : FS_OP_COMMIT;
    fs_replay_add(fs, fs_op_on(fs, type, n));
}

void fs_feed_closed(struct fs *fs, struct fs_node *n)
{
    struct fs_op *op = fs_op_on(fs, FS_OP_MODIFY, n);
    if (op != NULL) {
        op->raises = FS_RAISES_ONLY_CLOSE;
        fs_replay_add(fs, op);
    }
}

void fs_feed_unmade(struct fs *fs, struct fs_node *n)
{
    fs_replay_add(fs, fs_op_on(fs, FS_OP_UNLINK, n));
}

void fs_feed_refresh(struct fs *fs, struct fs_node *n)
{
    const bool shared = n->handles.next != n->handles.prev;
    struct fs_op *op = n->notify->refresh_queued || !shared
                           ? NULL
                           : fs_op_on(fs, FS_OP_STAT, n);
    if (op != NULL) {
        n->notify->refresh_queued = true;
        fs_replay_add(fs, op);
    }
}
