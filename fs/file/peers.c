/* Shares write buffers between processes that map one file; see pages.h. */

#include "fs/file/handle_index.h"
#include "fs/file/pages.h"

/* Whether the process may have a writable mapping of the file. An O_RDWR
 * descriptor is enough, because a process can map pages that are already cached
 * without causing any FUSE request. */
static bool may_map(const struct fs_node *n, uint32_t process)
{
    for (const struct fs_index_entry *e =
             fs_index_first(n, FS_BY_USER, process);
         e != NULL; e = fs_index_next(e)) {
        if (fs_handle_may_map(e->handle)) {
            return true;
        }
    }
    return false;
}

/* Returns the file at this position of fs->pages, or NULL after the last mapped
 * file. */
static const struct fs_node *mapped_at(const struct fs *fs, struct list *at)
{
    const struct fs_pages *p =
        at != &fs->pages ? container_of(at, struct fs_pages, link) : NULL;
    return p != NULL && p->use != FS_PAGES_READ_ONLY ? p->node : NULL;
}

static bool are_peers(const struct fs *fs, uint32_t a, uint32_t b)
{
    for (struct list *at = fs->pages.next; mapped_at(fs, at) != NULL;
         at = at->next) {
        if (may_map(mapped_at(fs, at), a) && may_map(mapped_at(fs, at), b)) {
            return true;
        }
    }
    return false;
}

/* Whether the thread's process maps any file. Sets *ret_process if so. */
static bool is_mapper(const struct fs *fs, uint32_t thread,
                      uint32_t *ret_process)
{
    if (mapped_at(fs, fs->pages.next) == NULL) {
        return false;
    }
    *ret_process = fs_group_of(fs, thread);
    return are_peers(fs, *ret_process, *ret_process);
}

static bool belongs_to_peer(const struct fs_handle *h, uint32_t process)
{
    for (size_t i = 0; i < h->users_count; i++) {
        if (are_peers(h->fs, h->users[i], process)) {
            return true;
        }
    }
    return false;
}

/* Whether processes that share a mapping with the handle's writer may see its
 * unpublished writes. That requires O_RDWR, which databases use. Writes through
 * an O_WRONLY handle, as from a shell redirection, are not shared before they
 * are published. */
static bool is_shareable(const struct fs_handle *editor)
{
    return editor->shows == FS_SHOWS_EDITED && fs_handle_may_map(editor);
}

/* A buffer has nothing to show if it was to create an empty file, and another
 * mount has created the file first. */
static bool has_edits(const struct fs_writing *w)
{
    return w != NULL && (fs_writing_is_dirty(w) || fs_writing_is_publishing(w));
}

struct fs_writing *fs_peers_buffer(struct fs *fs, const struct fs_node *n,
                                   uint32_t thread)
{
    uint32_t process;
    if (list_is_empty(fs_buffers_of(n)) || !is_mapper(fs, thread, &process)) {
        return NULL;
    }
    list_each (at, fs_buffers_of(n)) {
        struct fs_writing *w = container_of(at, struct fs_writing, link);
        list_each (v, &w->views) {
            const struct fs_handle *h =
                container_of(v, struct fs_handle, shown);
            if (has_edits(w) && is_shareable(h) &&
                belongs_to_peer(h, process)) {
                return w;
            }
        }
    }
    return NULL;
}

const struct fs_handle *fs_peers_join(struct fs_writing *w, uint32_t thread,
                                      const struct fs_handle *newest)
{
    uint32_t process;
    if (!is_shareable(container_of(w->views.next, struct fs_handle, shown)) ||
        !is_mapper(w->fs, thread, &process)) {
        return newest;
    }
    list_each (at, &w->node->handles) {
        struct fs_handle *h = container_of(at, struct fs_handle, node_link);
        if (h->writing == NULL && !fs_handle_is_released(h) &&
            belongs_to_peer(h, process)) {
            fs_writing_join(w, h);
            if (h->pinned_revision > newest->pinned_revision &&
                h->before.size == 0) {
                newest = h;
            }
        }
    }
    return newest;
}

void fs_peers_follow(struct fs_handle *h, uint32_t thread)
{
    struct fs_writing *w =
        has_edits(h->writing) ? NULL : fs_peers_buffer(h->fs, h->node, thread);
    if (w != NULL) {
        fs_writing_leave(h);
        fs_writing_share(w, h);
    }
}

void fs_peers_retain(struct fs_writing *w)
{
    /* As editors, the peers' handles keep the buffer when its writer exits. */
    list_each (at, &w->node->handles) {
        struct fs_handle *h = container_of(at, struct fs_handle, node_link);
        if (!fs_handle_may_map(h) || fs_handle_is_released(h)) {
            continue;
        }
        if (h->writing == NULL && fs_node_is_mapped(w->node)) {
            fs_writing_share(w, h);
        }
        if (h->writing == w && h->shows != FS_SHOWS_EDITED) {
            h->privileged = !w->unprivileged;
            h->writer = UINT32_MAX;
            fs_writing_add_editor(h);
            fs_handle_touch(h);
        }
    }
    w->retained = ++w->fs->uses;
    fs_writing_retry_later(w);
}
