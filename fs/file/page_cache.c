/* The kernel's size and page cache of a file; see fs/file/page_cache.h. */

#include "fs/file/page_cache.h"
#include "fs/file/inode_private.h"

#include <fcntl.h>

bool fs_handle_is_cached(const struct fs_handle *h)
{
    return h->fs->options.reads_pages && h->number != 0 &&
           (h->flags & (O_ACCMODE | O_DIRECT | FS_OPEN_EXEC)) == O_RDONLY;
}

void fs_page_cache_share(const struct fs_handle *h)
{
    /* An open that truncates has not fetched the value. */
    if (!fs_handle_is_cached(h) || (h->flags & O_TRUNC) != 0) {
        return;
    }
    list_each (at, &h->node->handles) {
        struct fs_handle *other = container_of(at, struct fs_handle, node_link);
        if (fs_handle_is_cached(other) && other->writing == NULL &&
            other->pinned_revision < h->pinned_revision) {
            payload_drop(other->pinned);
            other->pinned = payload_hold(h->pinned);
            other->pinned_revision = h->pinned_revision;
            other->pinned_sum = h->pinned_sum;
            fs_handle_touch(other);
        }
    }
}

/* Returns the size of the file's largest write buffer, or 0 if it has none. */
static uint64_t written_size(const struct fs_node *n)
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
    return n->file->unbuffered > 0 || list_is_empty(&n->handles) ||
           (thread != FS_WORKER_THREAD && fs_writing_found(n, thread) == NULL);
}

bool fs_page_cache_adjust(struct fs_node *n, uint32_t thread, struct stat *attr)
{
    const uint64_t size = written_size(n);
    const bool resizes =
        size > (uint64_t)attr->st_size ||
        (size < (uint64_t)attr->st_size && !shows_committed(n, thread));
    /* If the file is not open, the next open drops its pages. */
    const bool stale = n->file->stale_pages && !list_is_empty(&n->handles);
    n->file->stale_pages = false;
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
    if (fs->mount_point != NULL && written_size(n) > n->size) {
        /* The call fails only if the kernel has no such inode. */
        (void)fuse_lowlevel_notify_inval_inode(fs->session, n->id, -1, 0);
    }
}

bool fs_page_cache_is_stale(const struct fs_node *n)
{
    return n->file->stale_pages;
}
