/* What the kernel's page cache holds of a file.
 *
 * Mappings and sendfile use the page cache, which all handles of a file share.
 * The mount never sees mmap(2) or a store to memory. It sees only the READ that
 * fills a page, and the WRITE with which the kernel later writes a dirty page
 * back (fs/ops/page_io.c). A file has a struct fs_pages from its first page
 * read until its last handle is freed and the kernel has its size. */
#ifndef FS_FILE_PAGES_H
#define FS_FILE_PAGES_H

#include "fs/file/handle.h"
#include "fs/file/size/size.h"

#define FS_BLOCK_SIZE 4096 /* every page size is a multiple of it */

/* Whether programs can write, or have written, to a file's cached pages. A file
 * moves through these states only in the order listed, and starts over when its
 * last O_RDWR handle is freed. */
enum fs_pages_use {
    FS_PAGES_READ_ONLY,
    FS_PAGES_WRITABLE, /* pages were read through an O_RDWR handle */
    FS_PAGES_WRITTEN   /* the kernel has written a dirty page back */
};

/* The steps by which a mount releases its mapping lock, the cluster-wide lock
 * that it needs for a writable mapping of the file (fs/lock/mapping.c). */
enum fs_pages_yield {
    FS_YIELD_NONE,
    FS_YIELD_WANTED,   /* a drop of the pages is about to start */
    FS_YIELD_DROPPING, /* page reads wait in fs_pages.readers */
    FS_YIELD_FAILED,   /* the worker could not open the file */
    FS_YIELD_DROPPED   /* the kernel has no page, so the lock can be released */
};

/* A baseline: the mount's copy of one block of a file, as the kernel last read
 * it or wrote it back. */
struct fs_baseline {
    uint8_t bytes[FS_BLOCK_SIZE];
    /* From this offset in the block on, the kernel may have zeroed its copy. It
     * zeroes the part of a page that lies beyond the end of the file, and after
     * a remote append it may still assume the old file size. */
    uint32_t cleared_from;
};

struct fs_pages {
    struct fs *fs;
    struct fs_node *node; /* held */
    /* The FUSE node ID that the pages belong to. It differs from node->id if a
     * new file was merged with another file of the same name (fs-F22); the file
     * then has two page caches. */
    uint64_t id;
    struct list link;      /* in fs->pages */
    struct list node_link; /* in fs_file_part.pages */
    enum fs_pages_use use;
    /* A mapping lock or mapped changes were lost, but a mapping may remain. */
    bool had_loss;
    /* No page was read: the state lasts only until a worker has set the size.
     */
    bool is_temporary;

    /* The committed value that page reads last used. */
    struct payload *value;
    int64_t value_revision;

    /* The kernel's cached pages show this revision or a later one, not counting
     * pages that a worker is already dropping. The value -1 forces the pages to
     * be dropped. */
    int64_t revision;
    struct fs_timer drop_timer;
    uint64_t last_drop; /* the number of the last drop that has finished */

    struct fs_cached_size *size; /* private to fs/file/size */

    /* A copy of each block in the kernel's cache, or NULL where the block's
     * contents are unknown. When the kernel writes a page back, only the bytes
     * that differ from this copy are written to the file. */
    struct fs_baseline **baseline;
    size_t baseline_count;

    /* The following fields are maintained by fs/lock/mapping.c. */
    enum fs_pages_yield yield;
    int64_t keeps_until_ns; /* the lock is not given up before this time */
    struct list readers;
    struct fs_timer yield_timer;

    /* The following field is maintained by fs/ops/page_io.c. */
    struct {
        unsigned length;
        uint64_t offset;
        int64_t at_ns;
    } run; /* the latest write-backs of single pages, in ascending order */
};

/* Returns the page cache state for the FUSE node ID `id`, or NULL. */
struct fs_pages *fs_pages_find(struct fs *fs, uint64_t id);
/* Returns the state for the inode's own ID. Returns NULL if there is none, or
 * if the mount has no workers that could drop the pages. */
struct fs_pages *fs_pages_in(const struct fs_node *n);
/* Like fs_pages_find(), but creates the state if there is none. */
struct fs_pages *fs_pages_of(struct fs *fs, struct fs_node *n, uint64_t id);
/* Frees the state that is no longer needed after a handle was freed or a drop
 * has finished. The caller must hold `n`. */
void fs_pages_closed(struct fs_node *n);
void fs_pages_fini(struct fs *fs);
/* Called when the handles of the new file `made` have moved to `to`. */
void fs_pages_join(struct fs_node *made, struct fs_node *to);

/* Whether the handle's reads go through the page cache (data=pages). That is
 * the only way to allow shared mappings before Linux 6.6. */
bool fs_handle_is_cached(const struct fs_handle *h);
/* Whether any handle of the file shows a committed value rather than a write
 * buffer, or a new open by the thread would. */
bool fs_node_shows_committed(const struct fs_node *n, uint32_t thread);
/* Whether the handle can have a writable shared mapping. */
bool fs_handle_may_map(const struct fs_handle *h);
/* Whether any handle that shows the buffer can have such a mapping. */
bool fs_writing_may_map(const struct fs_writing *w);
/* Whether any handle of the file can have a writable shared mapping. */
bool fs_node_may_map(const struct fs_node *n);
/* Whether pages of the file were read or written through a handle that can have
 * a writable shared mapping. */
bool fs_node_is_mapped(const struct fs_node *n);
/* Whether the handle may have a mapping through which the file was written. */
bool fs_handle_writes_pages(const struct fs_handle *h);
/* Called when changes that were made through a mapping are lost. Programs must
 * not continue with memory that silently returns to older contents, so every
 * further use of a handle that may have such a mapping fails. */
void fs_pages_lose(struct fs_node *n);
/* Whether a binary program is running from the file. */
bool fs_node_is_running(const struct fs_node *n);

/* Changes p->use, and keeps mapped files at the front of fs->pages. */
void fs_pages_set_use(struct fs_pages *p, enum fs_pages_use use);

/* Returns the list of the file's struct fs_pages. */
struct list *fs_page_caches_of(const struct fs_node *n);
/* Returns the list of the file's write buffers. */
struct list *fs_buffers_of(const struct fs_node *n);
/* Whether every page read must show the buffer's edits, because the processes
 * that map its file share their writes as on a local disk. */
bool fs_pages_share(const struct fs_writing *w);
/* Returns the file's buffer that holds written-back pages, or NULL. */
struct fs_writing *fs_pages_buffer(const struct fs_node *n);

/* Records that the kernel gets `data` for a read of `size` bytes. */
void fs_baseline_set(struct fs_pages *p, uint64_t offset, size_t size,
                     struct bytes data);
/* Returns the baseline of the block that begins at `offset`, or NULL. */
struct fs_baseline *fs_baseline_at(const struct fs_pages *p, uint64_t offset);
/* Records that the kernel may have zeroed its cached bytes between the offsets
 * `from` and `to`, because it may assume that the file ends as early as
 * `from`. */
void fs_baseline_doubt(const struct fs_pages *p, uint64_t from, uint64_t to);
/* Records that fallocate(2) makes the kernel zero this range of its pages. */
void fs_baseline_zero(const struct fs_node *n, uint64_t offset, uint64_t size);
/* Frees the mount's copy of the cached pages. A write-back is compared with
 * that copy, so none of those pages can be written back afterwards. */
void fs_baseline_clear(struct fs_pages *p);

/* Saves or restores the page cache state of all files; their handles must come
 * first. If the saved data lacks that state, the kernel is made to drop all
 * pages that were read through the handles. */
void fs_pages_carry(struct fs_carry *c);

#endif
