/* Applies a revision to the files that have several names (fs-F49).
 *
 * Every name of such a file has an event. As on a local disk, a directory's
 * watchers are notified only of the name that was used, and the file's own
 * watchers get ATTRIB when the number of names changes. */

#include "fs/core/attr.h"
#include "fs/core/links.h"
#include "fs/core/local.h"
#include "fs/core/target.h"
#include "fs/notify/new_files.h"
#include "fs/notify/op.h"
#include "fs/notify/revision.h"

/* Returns the inode of the linked file that the put is about, or NULL. */
static struct fs_node *inode_of(struct fs *fs, const struct kv_event *e,
                                const struct kv_link *link)
{
    struct fs_node *n = fs_node_find(fs, false, e->item.key);
    return n != NULL && n->state == FS_NODE_STORED &&
                   n->number == link->number && e->moved_from.size == 0
               ? fs_inode_of(n)
               : fs_links_find(fs, link);
}

/* Reports a new link count to the file's own watchers. ATTRIB is replayed under
 * a name in a hidden directory, so that no directory's watchers get it. */
static void report_count(const struct fs_revision *t, struct fs_node *inode)
{
    if (!t->raised && fs_replays(t->fs) && fs_node_is_seen(t->fs, inode) &&
        !t->fs->options.no_open) {
        struct fs_op *op = fs_op_alloc();
        op->type = FS_OP_ATTRIB;
        op->node = fs_node_hold(inode);
        fs_place_away(t->fs, op, &op->place);
        fs_replay_add(t->fs, op);
    }
}

static void take_count(const struct fs_revision *t, struct fs_node *inode,
                       const struct kv_link *link)
{
    struct fs *fs = t->fs;
    if (fs_links_count(inode) == link->count) {
        return;
    }
    report_count(t, inode);
    if (inode->link != NULL) {
        inode->link->stored = *link;
        return;
    }
    fs_links_update(fs, inode, *link);
    /* The file now has hard links, and only a LOOKUP shows the mount which of
     * them a program uses. So make the kernel drop the file's original name
     * from its cache. */
    if (fs_names_cache_s(fs) > 0 && !fs->options.no_open) {
        fs_replay_add(fs, fs_op_on(fs, FS_OP_PRUNE, inode));
    }
}

/* Adds a hard link to the inode table, so that the inode still has a name if
 * its other names are removed. An unpublished new file with that name is merged
 * into the inode (fs-F22). */
static void learn_name(struct fs *fs, struct fs_node *inode,
                       const struct kv_item *item)
{
    struct fs_node *n = fs_node_find(fs, false, item->key);
    if (n != NULL && n->state == FS_NODE_NEW && inode->special == 0 &&
        fs_new_file_may_join(fs, n, item)) {
        fs->hooks->join_nodes(fs, n, inode);
        n = NULL;
    }
    if (n == NULL && !fs_local_hides(fs, item->key)) {
        (void)fs_node_of_item(fs, item);
    }
}

static bool is_other_file(struct fs_node *n, const struct kv_item *item)
{
    return n != NULL && (fs_inode_of(n)->number != fs_number_of(item) ||
                         n->special != fs_item_special(item));
}

/* If the event removes or replaces hard links, detaches those names from their
 * inodes. The rest of the revision then treats them as unknown files, so that
 * their replays do not make the kernel count the inode as deleted. */
static void forget_names(struct fs_revision *t, const struct kv_event *e)
{
    struct fs *fs = t->fs;
    bool leaves;
    if (e->type == KV_EVENT_DELETE) {
        leaves = e->moved_to.size == 0 || fs_is_outside(fs, e->moved_to);
    } else if (e->moved_from.size > 0) {
        if (is_other_file(fs_node_find(fs, false, e->moved_from), &e->item)) {
            fs_links_forget_name(fs, e->moved_from);
        }
        leaves = fs_revision_move_back(t, e) == NULL;
    } else {
        struct fs_node *n = fs_node_find(fs, false, e->item.key);
        leaves = n != NULL &&
                 (is_other_file(n, &e->item) || n->ino != fs_ino_of(&e->item));
    }
    if (leaves) {
        fs_links_forget_name(fs, e->item.key);
    }
}

void fs_revision_take_links(struct fs_revision *t)
{
    struct fs *fs = t->fs;
    for (size_t i = 0; i < t->count; i++) {
        const struct kv_event *e = &t->events[i];
        const struct kv_link link = kv_item_link(&e->item);
        struct fs_node *inode = link.count > 0 ? inode_of(fs, e, &link) : NULL;
        t->shows_writer |= link.count > 0 && link.cause == KV_LINK_DIRECT;
        if (inode == NULL) {
            continue;
        }
        take_count(t, fs_node_hold(inode), &link);
        if (e->moved_from.size == 0) {
            learn_name(fs, inode, &e->item);
        }
        if (!t->raised) {
            fs_node_invalidate(fs, inode);
        }
        fs_node_drop(fs, inode);
    }
    for (size_t i = 0; i < t->count && fs->linked.count > 0; i++) {
        if (!fs_revision_moves_along(t, &t->events[i])) {
            forget_names(t, &t->events[i]);
        }
    }
}

bool fs_revision_is_echo(const struct fs_revision *t, const struct kv_event *e)
{
    const enum kv_link_cause cause = kv_item_link(&e->item).cause;
    return !kv_event_creates(e) && !t->fs->options.no_open &&
           ((cause == KV_LINK_RENAMED && e->attrs_only) ||
            (cause == KV_LINK_WRITTEN && t->shows_writer));
}
