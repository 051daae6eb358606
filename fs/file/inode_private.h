/* The part of an inode that its handles share. */
#ifndef FS_FILE_INODE_PRIVATE_H
#define FS_FILE_INODE_PRIVATE_H

#include "fs/core/inode.h"

struct fs_file_part {
    /* The state of the kernel's page cache for the file (struct fs_pages). */
    struct list pages;
    struct fs_handle *latest; /* the handle that last got a value, or NULL */
    /* The values of the counter fs->uses when a hidden process last replaced
     * the file's value, and when the newest published and the newest synced
     * replacement began. */
    uint64_t rewritten, rewrite_began, synced_began;
    int64_t published; /* the revision of this mount's last publication */
    /* The index of the file's handles (fs/file/handle_index.h). */
    struct omap index;
    struct list buffers;        /* the file's write buffers, oldest first */
    struct fs_writing *working; /* the shared one among them, or NULL */
    /* The handles that fs_node_has_only_current_readers() has yet to check. All
     * others passed that check at `checked_revision`, and have not changed
     * since. */
    struct list unchecked;
    int64_t checked_revision;
    uint32_t unbuffered; /* the number of handles without a write buffer */
    /* The lease that a new file inherits from the previous file of that name,
     * or NULL. */
    struct fs_inheritance *inherited;
};

#endif
