/* The part of an inode that its handles share. */
#ifndef FS_FILE_INODE_PRIVATE_H
#define FS_FILE_INODE_PRIVATE_H

#include "fs/core/inode.h"

struct fs_file_part {
    /* The state of the kernel's page cache for the file (struct fs_pages). */
    struct list pages;
    /* The file's size when that state was freed, or 0. The kernel keeps the
     * pages until the next open, and a socket may still be sending from them.
     */
    uint64_t closed_size;
    uint64_t size_bound; /* the kernel's size of the file is at most this */
    /* Until this time, an open cannot rely on its LOOKUP for the kernel's size.
     */
    int64_t doubt_until_ns;
    /* Until this time, the size is expected to change again. It is set only if
     * `has_read_pages` is. */
    int64_t changing_until_ns;
    /* A thread that may not have processed a reply that overwrites the kernel's
     * size, or 0. Page workers wait for it, but only until `setter_until_ns`.
     */
    uint32_t setter;
    int64_t setter_until_ns;
    struct fs_handle *latest; /* the handle that last got a value, or NULL */
    /* The values of the counter fs->uses when a hidden process last replaced
     * the file's value, and when the newest published and the newest synced
     * replacement began. */
    uint64_t rewritten, rewrite_began, synced_began;
    int64_t published; /* the revision of this mount's last publication */
    /* The kernel's size of the file plus one, or 0 if that is not certain; and
     * the last seek to the end, or NULL (fs/file/seek.h). */
    uint64_t known_size;
    struct fs_seek *seek;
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
    bool has_read_pages; /* the kernel has ever read a page of the file */
    bool stale_pages;    /* the kernel has cached pages of another value */
    /* The lease that a new file inherits from the previous file of that name,
     * or NULL. */
    struct fs_inheritance *inherited;
};

#endif
