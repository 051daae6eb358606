/* Files with several names (fs-F49).
 *
 * The kernel gets one inode for all names, because sockets, fifos, pages and
 * watches belong to the inode. That inode has one of the file's keys, the
 * selected name, and requests to the store use this key. Each other known name
 * is a name entry: a struct fs_node that the kernel never gets, and that events
 * update and move like any file. It is freed with its inode.
 *
 * Roles, leases and inotify events depend on the name. So a call or a handle
 * remembers the name by which it reached the file (fs_node.name_id), and
 * selects that name whenever it continues. */
#ifndef FS_CORE_LINKS_H
#define FS_CORE_LINKS_H

#include "fs/core/inode.h"
#include "lib/kv/links.h"

/* The inode and each name entry of a linked file have one of these. */
struct fs_link {
    /* The link field of the attribute record of `node`. */
    struct kv_link stored;
    /* The inode or name entry that this struct belongs to. */
    struct fs_node *node;
    /* The file's inode. It equals `node` unless that is a name entry. */
    struct fs_node *inode;
    /* A circular list of all known names of the file. */
    struct list ring;
    /* The entry in the hash table fs->linked; unused for a name entry. */
    struct hmap_node linked;
};

/* Returns the inode of a name entry. Any other argument is returned as it is,
 * including NULL. */
static inline struct fs_node *fs_inode_of(struct fs_node *n)
{
    return n != NULL && n->link != NULL ? n->link->inode : n;
}

static inline bool fs_is_name_entry(const struct fs_node *n)
{
    return n->link != NULL && n->link->inode != n;
}

/* Returns the file's next known name. The first name follows the last. */
static inline struct fs_node *fs_links_next(struct fs_node *n)
{
    return n->link != NULL
               ? container_of(n->link->ring.next, struct fs_link, ring)->node
               : n;
}

/* Returns the file's number of hard links, including names that are not in this
 * mount's inode table. */
static inline uint32_t fs_links_count(const struct fs_node *n)
{
    return n->link != NULL && n->link->stored.count > 1 ? n->link->stored.count
                                                        : 1;
}

/* Returns the inode of the linked file, or NULL if the table has none. */
struct fs_node *fs_links_find(struct fs *fs, const struct kv_link *link);
/* Makes the key of `n` the one that the file's inode uses for store requests,
 * and returns that inode. Accepts NULL. */
struct fs_node *fs_links_select(struct fs *fs, struct fs_node *n);
/* Makes the inode use the name with this ID for store requests, if the file
 * still has that name. */
void fs_links_select_id(struct fs *fs, struct fs_node *inode, uint64_t name_id);
/* If the key is one of several known names of a file, removes it from the
 * table. */
void fs_links_forget_name(struct fs *fs, struct bytes key);

/* --- for inode.c --- */

/* Adds the new node `n` as another name (hard link) of the inode. */
void fs_links_add_name(struct fs_node *inode, struct fs_node *n);
/* Updates the node from the link field of its key's attribute record. */
void fs_links_update(struct fs *fs, struct fs_node *n, struct kv_link stored);
/* Frees the node's hard link state. If the node is the file's inode, the
 * entries for its other names are removed too. */
void fs_links_end(struct fs *fs, struct fs_node *n);
/* Rebuilds n->link from the attribute record after a handover or a crash. A
 * node for an additional name is saved with the inode number 0, and is restored
 * after all inodes. */
void fs_links_restore(struct fs *fs, struct fs_node *n);

#endif
