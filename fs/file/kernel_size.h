/* Controls the size that the kernel has for a file with cached pages (fs-M5).
 *
 * When a reply brings a new size, the kernel adopts it, zeroes the last page
 * beyond it, and only then drops the pages. If the file grew, a mapping or
 * sendfile in between would get the old last page's padding as data. If it
 * shrank, a socket that still refers to the page would send zeros.
 *
 * So replies keep the old size until a worker has dropped the pages. The worker
 * then asks for the new size until the kernel has adopted it. Calls that need
 * the new size wait for the worker.
 *
 * If the file has no cached pages, only an open just after it has grown waits.
 */
#ifndef FS_FILE_KERNEL_SIZE_H
#define FS_FILE_KERNEL_SIZE_H

#include "fs/file/handle.h"

#define FS_NO_PADDING UINT64_MAX
/* The longest time that a call waits for a page worker. The worker may be
 * blocked by a write-back that has no quorum, or by a kernel lock. */
#define FS_PAGE_WAIT_NS 1000000000LL

struct fs_pages;

struct fs_kernel_size {
    uint64_t given;   /* the size that replies carry */
    uint64_t adopted; /* the size that the kernel is known to have reached */
    /* The size that a worker is making the kernel adopt, or else `adopted`. */
    uint64_t offered;
    /* fs->uses when the kernel's size last became unknown. Only a drop with a
     * higher number makes it known again. */
    uint64_t forgotten;
    /* fs->uses when it last became known, or UINT64_MAX. Later replies only
     * repeat it. */
    uint64_t settled;
    /* The thread whose write last raised `given`, or 0. Its next request proves
     * that the kernel has that size. */
    uint32_t writer;
    /* The lowest offset at which a cached page may be padded, and the same for
     * the pages that a worker is dropping. */
    uint64_t padding, dropping_padding;
    /* The end of the data that pages were given since the last drop began. */
    uint64_t filled;
    struct list waiters; /* calls that wait for the worker */
};

void fs_kernel_size_init(struct fs_pages *p);
/* `p` must already be removed from its inode. */
void fs_kernel_size_fini(struct fs_pages *p);

/* Called when the file's committed value has changed. Makes a worker drop its
 * pages, and also those of a closed file that has shrunk. */
void fs_kernel_size_check(struct fs *fs, struct fs_node *n, uint64_t old_size);
/* Records that the kernel's size of a file without cached pages is too small. A
 * LOOKUP that is in flight may not correct that, so the next open has a worker
 * set the size, unless it comes much later. */
void fs_kernel_size_doubt(const struct fs *fs, const struct fs_node *n);
/* Lets replies carry the file's current size without a drop of the pages, for
 * when no worker can drop them. */
void fs_kernel_size_release(struct fs_pages *p);
/* Makes a worker set the size, because the kernel's size is unknown. */
void fs_kernel_size_forget(struct fs_pages *p);
/* Records that the kernel may pad a page from this offset on. */
void fs_kernel_size_pad(struct fs_pages *p, uint64_t offset);
/* Called before a page read of `size` bytes at `offset` gets `got` bytes. */
void fs_kernel_size_fill(struct fs_pages *p, uint64_t offset, size_t size,
                         size_t got);
/* Records that the kernel has adopted the size that replies carry. */
void fs_kernel_size_confirm(const struct fs_pages *p);
/* Whether a thread is about to overwrite the kernel's size. */
bool fs_kernel_size_is_being_set(const struct fs_pages *p);

/* Called when the drop with this number has removed the pages. Changes the size
 * that replies carry, or returns false if the worker must ask again later. */
bool fs_kernel_size_update(struct fs_pages *p, uint64_t drop);
/* Called when the worker of p->last_drop has finished. */
void fs_kernel_size_settle(struct fs_pages *p);

/* These two call `reply` once the kernel's size covers the new handle's, or
 * once a write up to `end` may extend it. */
void fs_kernel_size_open(struct fs_call *c, const struct fs_handle *h,
                         fs_step *reply);
void fs_kernel_size_extend(struct fs_call *c, uint64_t end, fs_step *reply);

/* Returns the size to put into a reply that only the kernel will use. */
uint64_t fs_kernel_size_for_reply(const struct fs_node *n, uint32_t thread);
/* Whether the file has shrunk below the size that replies carry. */
bool fs_kernel_size_exceeds_file(const struct fs_pages *p);
/* Whether the kernel has yet to be given the size of the committed value. */
bool fs_kernel_size_lags(const struct fs_node *n);
/* Called for a reply to SETATTR, LINK or CREATE. The kernel adopts
 * the size in such a reply even if it has received a newer one meanwhile. */
void fs_kernel_size_will_set(const struct fs *fs, const struct fs_node *n,
                             uint32_t thread);
/* Records that the reply to this thread makes `size` the kernel's size. */
void fs_kernel_size_set(const struct fs *fs, const struct fs_node *n,
                        uint32_t thread, uint64_t size);
/* Likewise for a size that is smaller than the file's. */
void fs_kernel_size_lower(struct fs_pages *p, uint32_t thread, uint64_t size);
/* Replies to a GETATTR or SETATTR. Returns false, without a reply, if the file
 * has no cached pages and the size cannot cut off a mapping. */
bool fs_kernel_size_reply_attr(struct fs_call *c, const struct stat *attr);

#endif
