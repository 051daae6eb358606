/* The kernel's size and page cache of a file; see fs/file/page_cache.h. */

#include "fs/file/page_cache.h"
#include "fs/file/inode_private.h"
#include "fs/file/pages.h"

#include <fcntl.h>

bool fs_handle_is_cached(const struct fs_handle *h)
{
    return h->fs->options.data == FS_DATA_PAGES && !h->fs->maps_shared &&
           h->number != 0 &&
           (h->flags & (O_ACCMODE | O_DIRECT | FS_OPEN_EXEC)) == O_RDONLY;
}

uint64_t fs_page_cache_written_size(const struct fs_node *n)
{
    uint64_t size = 0;
    list_each (at, &n->file->buffers) {
        const struct fs_writing *w = container_of(at, struct fs_writing, link);
        if (fs_writing_size(w) > size) {
            size = fs_writing_size(w);
        }
    }
    return size;
}

/* Whether any handle of the file shows a committed value rather than a write
 * buffer, or a new open by the thread would. */
static bool shows_committed(const struct fs_node *n, uint32_t thread)
{
    list_each (at, &n->file->buffers) {
        if (!list_is_empty(&n->file->pages) &&
            !container_of(at, struct fs_writing, link)->draft.cut) {
            /* The pages still show the committed value. */
            return true;
        }
    }
    return n->file->unbuffered > 0 || list_is_empty(&n->handles) ||
           (thread != FS_WORKER_THREAD && fs_writing_found(n, thread) == NULL);
}

uint64_t fs_page_cache_size(const struct fs_node *n, uint32_t thread)
{
    const uint64_t size = fs_page_cache_written_size(n);
    return size < n->size && shows_committed(n, thread) ? n->size : size;
}

bool fs_page_cache_adjust(struct fs_node *n, uint32_t thread, struct stat *attr)
{
    const uint64_t size = fs_kernel_size_for_reply(n, thread);
    const bool resizes = size != (uint64_t)attr->st_size;
    /* If the file is not open, the next open drops its pages. */
    const bool stale = n->file->stale_pages && !list_is_empty(&n->handles);
    n->file->stale_pages = false;
    if (thread == FS_WORKER_THREAD) {
        fs_pages_hide_replay(n);
    }
    if (resizes) {
        fs_attr_set_size(attr, size);
    }
    if (stale) {
        attr->st_mtim.tv_nsec ^= 1;
    }
    return resizes || stale;
}

/* If the inode is invalidated while a request is in flight, the kernel passes
 * the reply's attributes to the caller but does not cache them. The
 * invalidation takes no lock. */
void fs_page_cache_keep_size(struct fs *fs, const struct fs_node *n)
{
    if (fs->mount_point != NULL && fs_page_cache_written_size(n) > n->size) {
        /* The call fails only if the kernel has no such inode. */
        (void)fuse_lowlevel_notify_inval_inode(fs->session, n->id, -1, 0);
    }
}

bool fs_page_cache_cuts_mapping(const struct fs_node *n, uint64_t size)
{
    return size < fs_page_cache_written_size(n) && fs_node_may_map(n);
}

/* Whether a seek to the end may make the kernel adopt the handle's smaller
 * size. That discards dirty pages and cuts off mappings, so the size must
 * result from a truncation or exclude only unpublished bytes. */
static bool lowers_size(const struct fs_handle *h)
{
    const struct fs_node *n = h->node;
    const uint64_t size = fs_handle_size(h);
    if (fs_node_is_mapped(n) && size < fs_page_cache_written_size(n)) {
        return false;
    }
    return (h->writing != NULL && h->writing->draft.cut) || size >= n->size;
}

bool fs_page_cache_guard_size(const struct fs_handle *h, uint32_t thread,
                              bool is_seek)
{
    struct fs_node *n = h->node;
    struct fs_pages *p = fs_pages_in(n);
    const uint64_t size = fs_handle_size(h);
    const bool cuts_mapping = fs_page_cache_cuts_mapping(n, size);
    if (p == NULL && is_seek && cuts_mapping) {
        p = fs_pages_of(h->fs, n, n->id);
        p->is_temporary = true;
    }
    const bool has_pages = fs_pages_decide_seeks(n);
    if (p != NULL && is_seek &&
        (has_pages ? size < p->size.given && lowers_size(h) &&
                         !fs_kernel_size_exceeds_file(p)
                   : size != p->size.given)) {
        fs_kernel_size_lower(p, thread, size);
        if (cuts_mapping || !has_pages) {
            fs_pages_discard(p); /* the worker restores the size */
        }
        return true;
    }
    if (p == NULL && !is_seek && n->handles.next != n->handles.prev &&
        size < fs_page_cache_size(n, FS_WORKER_THREAD)) {
        /* Another handle may be about to read pages. */
        fs_node_invalidate(h->fs, n);
    } else if (p == NULL && h->writing == NULL && size < n->size) {
        fs_kernel_size_doubt(h->fs, n);
    }
    return false;
}

void fs_page_cache_mark_stale(struct fs_node *n)
{
    n->file->stale_pages = true;
}

bool fs_page_cache_is_stale(const struct fs_node *n)
{
    return (n->file->stale_pages && !list_is_empty(&n->handles)) ||
           fs_kernel_size_lags(n);
}
