/* Chooses the size that the kernel should have, among those of the committed
 * value, the write buffers and the handles (fs-F44). */

#include "fs/file/size/size_private.h"

uint64_t fs_size_of_buffers(const struct fs_node *n)
{
    uint64_t size = 0;
    list_each (at, fs_buffers_of(n)) {
        const struct fs_writing *w = container_of(at, struct fs_writing, link);
        if (fs_writing_size(w) > size) {
            size = fs_writing_size(w);
        }
    }
    return size;
}

uint64_t fs_size_visible(const struct fs_node *n, uint32_t thread)
{
    const uint64_t size = fs_size_of_buffers(n);
    return size < n->size && fs_node_shows_committed(n, thread) ? n->size
                                                                : size;
}

/* Keeps a replay from dropping dirty pages: the kernel would write them back,
 * which would cause yet another replay. After an invalidation, the kernel does
 * not adopt the next reply's size or mtime, and so keeps the pages. */
static void hide_replay(const struct fs_node *n)
{
    list_each (at, fs_page_caches_of(n)) {
        const struct fs_pages *p = container_of(at, struct fs_pages, node_link);
        if (p->use == FS_PAGES_WRITTEN &&
            !fs_pages_have_worker(p, FS_JOB_DROP)) {
            fs_node_invalidate(p->fs, n);
        }
    }
}

bool fs_size_adjust_attr(struct fs_node *n, uint32_t thread, struct stat *attr)
{
    const uint64_t size = fs_size_for_reply(n, thread);
    const bool resizes = size != (uint64_t)attr->st_size;
    /* If the file is not open, the next open drops its pages. */
    const bool stale = n->kernel->stale_pages && !list_is_empty(&n->handles);
    n->kernel->stale_pages = false;
    if (thread == FS_WORKER_THREAD) {
        hide_replay(n);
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
void fs_size_keep(struct fs *fs, const struct fs_node *n)
{
    if (fs->mount_point != NULL && fs_size_of_buffers(n) > n->size) {
        /* The call fails only if the kernel has no such inode. */
        (void)fuse_lowlevel_notify_inval_inode(fs->session, n->id, -1, 0);
    }
}

bool fs_size_cuts_mapping(const struct fs_node *n, uint64_t size)
{
    return size < fs_size_of_buffers(n) && fs_node_may_map(n);
}

/* Whether a seek to the end may make the kernel adopt the handle's smaller
 * size. That discards dirty pages and cuts off mappings, so the size must
 * result from a truncation or exclude only unpublished bytes. */
static bool lowers_size(const struct fs_handle *h)
{
    const struct fs_node *n = h->node;
    const uint64_t size = fs_handle_size(h);
    if (fs_node_is_mapped(n) && size < fs_size_of_buffers(n)) {
        return false;
    }
    return (h->writing != NULL && h->writing->draft.cut) || size >= n->size;
}

bool fs_size_guard(const struct fs_handle *h, uint32_t thread, bool is_seek)
{
    struct fs_node *n = h->node;
    struct fs_pages *p = fs_pages_in(n);
    const uint64_t size = fs_handle_size(h);
    const bool cuts_mapping = fs_size_cuts_mapping(n, size);
    if (p == NULL && is_seek && cuts_mapping) {
        p = fs_pages_of(h->fs, n, n->id);
        p->is_temporary = true;
    }
    const bool has_pages = fs_pages_decide_seeks(n);
    if (p != NULL && is_seek &&
        (has_pages ? size < p->size->given && lowers_size(h) &&
                         !fs_size_exceeds_file(p)
                   : size != p->size->given)) {
        fs_size_lower(p, thread, size);
        if (cuts_mapping || !has_pages) {
            fs_pages_discard(p); /* the worker restores the size */
        }
        return true;
    }
    if (p == NULL && !is_seek && n->handles.next != n->handles.prev &&
        size < fs_size_visible(n, FS_WORKER_THREAD)) {
        /* Another handle may be about to read pages. */
        fs_node_invalidate(h->fs, n);
    } else if (p == NULL && h->writing == NULL && size < n->size) {
        fs_size_doubt(h->fs, n);
    }
    return false;
}

void fs_pages_mark_stale(struct fs_node *n)
{
    n->kernel->stale_pages = true;
}

bool fs_pages_are_stale(const struct fs_node *n)
{
    return (n->kernel->stale_pages && !list_is_empty(&n->handles)) ||
           fs_size_lags(n);
}
