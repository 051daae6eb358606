#include "fs/core/links.h"

#include <stdlib.h>

#include "lib/base/must.h"

struct fs_node *fs_links_find(struct fs *fs, const struct kv_link *link)
{
    /* On a noopen mount, hard links do not share an inode, because each write
     * gives every name a new inode (fs-O1). */
    if (link->count == 0 || fs->options.no_open) {
        return NULL;
    }
    for (struct hmap_node *at = hmap_first(&fs->linked, hash_u64(link->number));
         at != NULL; at = hmap_next(at)) {
        const struct fs_link *l = container_of(at, struct fs_link, linked);
        if (kv_link_is_same_file(&l->stored, link)) {
            return l->node;
        }
    }
    /* After a compaction, missed changes may arrive in key order. A new hard
     * link can then arrive before the event that marks the file's inode as
     * linked, so look for that inode by its number. */
    struct fs_node *n = fs_node_numbered(fs, link->number);
    struct kv_item item;
    if (n == NULL || n->directory || n->state != FS_NODE_STORED ||
        !kv_peek(fs->kv, fs_node_key(n), &item)) {
        return NULL;
    }
    const struct kv_link now = kv_item_link(&item);
    if (now.count <= 1 || !kv_link_is_same_file(&now, link)) {
        return NULL;
    }
    fs_links_update(fs, n, now);
    return fs_inode_of(n);
}

struct fs_node *fs_links_select(struct fs *fs, struct fs_node *n)
{
    struct fs_node *inode = fs_inode_of(n);
    if (inode != n) {
        const struct kv_link stored = n->link->stored;
        fs_nodes_swap_keys(fs, inode, n);
        n->link->stored = inode->link->stored;
        inode->link->stored = stored;
    }
    return inode;
}

void fs_links_select_id(struct fs *fs, struct fs_node *inode, uint64_t name_id)
{
    if (inode == NULL || inode->name_id == name_id) {
        return;
    }
    struct fs_node *n = fs_links_next(inode);
    while (n != inode && n->name_id != name_id) {
        n = fs_links_next(n);
    }
    (void)fs_links_select(fs, n);
}

static void end_entry(struct fs *fs, struct fs_node *entry)
{
    fs_node_end(fs, fs_node_hold(entry), FS_NODE_REMOVED);
    fs_node_drop(fs, entry);
}

void fs_links_forget_name(struct fs *fs, struct bytes key)
{
    struct fs_node *n = fs_node_find(fs, false, key);
    if (n == NULL || fs_links_next(n) == n) {
        return;
    }
    if (!fs_is_name_entry(n)) {
        n = fs_links_next(n);
        (void)fs_links_select(fs, n);
    }
    end_entry(fs, n);
}

static void link_new(struct fs_node *n, struct fs_node *inode)
{
    n->link = xcalloc(1, sizeof *n->link);
    n->link->node = n;
    n->link->inode = inode;
    list_init(&n->link->ring);
}

void fs_links_add_name(struct fs_node *inode, struct fs_node *n)
{
    link_new(n, inode);
    list_push(&inode->link->ring, &n->link->ring);
}

void fs_links_update(struct fs *fs, struct fs_node *n, struct kv_link stored)
{
    if (n->local != NULL || (stored.count <= 1 && fs_links_next(n) == n)) {
        fs_links_end(fs, n);
        return;
    }
    if (n->link == NULL) {
        link_new(n, n);
        hmap_insert(&fs->linked, &n->link->linked, hash_u64(stored.number));
    }
    n->link->stored = stored;
}

void fs_links_end(struct fs *fs, struct fs_node *n)
{
    if (n->link == NULL) {
        return;
    }
    if (!fs_is_name_entry(n)) {
        while (fs_links_next(n) != n) {
            end_entry(fs, fs_links_next(n));
        }
        hmap_remove(&fs->linked, &n->link->linked);
    }
    list_remove(&n->link->ring);
    free(n->link);
    n->link = NULL;
}

void fs_links_restore(struct fs *fs, struct fs_node *n)
{
    if (n->directory || n->state != FS_NODE_STORED ||
        n->record.others.size == 0) {
        return;
    }
    struct buf attrs = {.size = 0};
    fs_record_write(&n->record, &attrs);
    const struct kv_link stored =
        kv_link_of(buf_bytes(&attrs), n->mod_revision);
    buf_fini(&attrs);
    struct fs_node *inode = n->number == 0 ? fs_links_find(fs, &stored) : NULL;
    if (inode != NULL && n->link == NULL) {
        fs_links_add_name(inode, n);
    }
    fs_links_update(fs, n, stored);
}
