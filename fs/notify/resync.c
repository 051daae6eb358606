/* Brings the inode table up to date without the store's history. An inode
 * remains valid if its key still exists, so watches, working directories and
 * bind mounts keep working. Renames and new names cannot be found this way, so
 * the watchers of each directory are notified that they have missed events. */

#include <stdlib.h>

#include "fs/core/target.h"
#include "fs/notify/empty_dirs.h"
#include "fs/notify/invalidation.h"
#include "fs/notify/replay.h"
#include "fs/notify/revision.h"

static void take(struct fs *fs, struct kv_event event)
{
    /* A copy of the key, because the event may change the inode's name. */
    scoped_buf key = {.size = 0};
    buf_append(&key, event.item.key);
    event.item.key = buf_bytes(&key);
    fs_revision_take(
        &(struct fs_revision){.fs = fs,
                              .events = &event,
                              .count = 1,
                              .revision = fs_status(fs).header.revision});
}

static void take_deletion(struct fs *fs, const struct fs_node *n)
{
    take(fs, (struct kv_event){.type = KV_EVENT_DELETE,
                               .item = {.key = fs_node_key(n)},
                               .groups_changed = n->directory,
                               .summary = true});
}

/* This function and the next update one inode from the store, and return true
 * if it was outdated. */
static bool resync_file(struct fs *fs, struct fs_node *n)
{
    struct kv_item item;
    if (fs_key_is_marker(fs_node_key(n))) {
        /* A directory has this name, so kv_peek() would not describe the
         * file. */
        return false;
    }
    if (!kv_peek(fs->kv, fs_node_key(n), &item)) {
        take_deletion(fs, n);
        return true;
    }
    struct buf key = {.size = 0}; /* the deletion may free the inode's key */
    bool differs = true;
    buf_append(&key, fs_node_key(n));
    item.key = buf_bytes(&key);
    if (fs_ino_of(&item) != n->ino || fs_item_special(&item) != n->special) {
        take_deletion(fs, n);
        item.version = 1;
    } else {
        differs =
            item.mod_revision != n->mod_revision || item.value_sum != n->sum;
    }
    if (differs) {
        take(fs, (struct kv_event){.type = KV_EVENT_PUT, .item = item});
    }
    buf_fini(&key);
    return differs;
}

static bool resync_directory(struct fs *fs, struct fs_node *n)
{
    struct kv_item item;
    if (n == fs->root || fs_directory_is_virtual(fs, n)) {
        return false;
    }
    const bool exists = kv_peek(fs->kv, fs_node_key(n), &item);
    const bool existed = n->state == FS_NODE_STORED;
    if (exists && !existed) {
        fs_linger_back(fs, n);
    } else if (existed && !exists) {
        take_deletion(fs, n);
    }
    return exists != existed;
}

void fs_resync(struct fs *fs, bool has_missed)
{
    size_t count = 0;
    struct fs_node **all =
        (struct fs_node **)xcalloc(fs->nodes_by_key.count, sizeof *all);
    for (struct omap_node *at = omap_first(&fs->nodes_by_key); at != NULL;
         at = omap_next(at)) {
        all[count++] = fs_node_hold(container_of(at, struct fs_node, by_key));
    }
    /* Iterate backwards, so that a directory is handled after its contents. */
    for (size_t i = count; i > 0; i--) {
        struct fs_node *n = all[i - 1];
        /* If a file with hard links loses its name, its inode switches to
         * another name, which must be checked too. */
        uint64_t checked = 0;
        while (fs_node_exists(n) && n->state != FS_NODE_LOCAL &&
               n->name_id != checked) {
            checked = n->name_id;
            has_missed |=
                n->directory ? resync_directory(fs, n) : resync_file(fs, n);
        }
    }
    for (size_t i = 0; i < count; i++) {
        if (has_missed && all[i]->directory && fs_node_exists(all[i])) {
            fs_replay_lost(fs, all[i]);
            fs_invalidate_lost(fs, all[i]);
        }
        fs_node_drop(fs, all[i]);
    }
    free((void *)all);
    fs_replay_dispatch(fs);
}
