/* Tracks a file's pages in the kernel's cache, and keeps a copy of them to find
 * the bytes that a write-back changes; see pages.h. */

#include "fs/file/pages.h"

#include <fcntl.h>
#include <stdlib.h>

#include "fs/core/serialize.h"
#include "fs/file/handle_index.h"
#include "fs/file/inode_private.h"
#include "fs/file/reading_private.h"

static struct fs_pages *pages_at(struct list *at)
{
    return container_of(at, struct fs_pages, node_link);
}

static struct fs_pages *find_in(const struct fs_node *n, uint64_t id)
{
    list_each (at, &n->file->pages) {
        if (pages_at(at)->id == id) {
            return pages_at(at);
        }
    }
    return NULL;
}

struct fs_pages *fs_pages_find(struct fs *fs, uint64_t id)
{
    const struct fs_node *n = fs_node_of(fs, id);
    return n != NULL ? find_in(n, id) : NULL;
}

struct fs_pages *fs_pages_in(const struct fs_node *n)
{
    struct fs_pages *p = find_in(n, n->id);
    return p != NULL && p->fs->helpers != NULL ? p : NULL;
}

struct fs_pages *fs_pages_of(struct fs *fs, struct fs_node *n, uint64_t id)
{
    struct fs_pages *p = find_in(n, id);
    if (p == NULL) {
        p = xmalloc(sizeof *p);
        *p = (struct fs_pages){.fs = fs,
                               .node = fs_node_hold(n),
                               .id = id,
                               .revision = n->mod_revision};
        fs_size_init(p);
        list_init(&p->readers);
        list_push(&fs->pages, &p->link);
        list_push(&n->file->pages, &p->node_link);
    }
    p->is_temporary = false;
    return p;
}

/* Frees the state of a file's pages. No page read can be waiting in it, because
 * the kernel releases a handle only after its requests were answered. */
static void pages_free(struct fs_pages *p)
{
    fs_timer_stop(p->fs, &p->drop_timer);
    fs_timer_stop(p->fs, &p->yield_timer);
    list_remove(&p->link);
    list_remove(&p->node_link);
    fs_size_fini(p);
    fs_baseline_clear(p);
    payload_drop(p->value);
    fs_node_drop(p->fs, p->node);
    free(p);
}

void fs_pages_fini(struct fs *fs)
{
    list_each_safe (at, &fs->pages) {
        pages_free(container_of(at, struct fs_pages, link));
    }
}

void fs_pages_closed(struct fs_node *n)
{
    list_each_safe (at, &n->file->pages) {
        struct fs_pages *p = pages_at(at);
        if ((p->use != FS_PAGES_READ_ONLY || p->baseline != NULL) &&
            !fs_node_may_map(n)) {
            fs_pages_set_use(p, FS_PAGES_READ_ONLY);
            fs_baseline_clear(p);
            p->fs->hooks->review_mapping(p);
        }
        if ((list_is_empty(&n->handles) || p->is_temporary) &&
            !fs_size_is_changing(p)) {
            pages_free(p); /* the next open drops the pages */
        }
    }
}

void fs_pages_join(struct fs_node *made, struct fs_node *to)
{
    list_each (at, &made->file->pages) {
        pages_at(at)->node = fs_node_hold(to);
        fs_node_drop(pages_at(at)->fs, made);
    }
    list_splice(&to->file->pages, &made->file->pages);
    fs_pages_check(to);
}

/* --- whether a file is mapped or being executed --- */

void fs_pages_set_use(struct fs_pages *p, enum fs_pages_use use)
{
    struct list *all = &p->fs->pages;
    p->use = use;
    list_remove(&p->link);
    list_insert_before(use == FS_PAGES_READ_ONLY ? all : all->next, &p->link);
}

struct list *fs_buffers_of(const struct fs_node *n)
{
    return &n->file->buffers;
}

struct list *fs_page_caches_of(const struct fs_node *n)
{
    return &n->file->pages;
}

bool fs_handle_is_cached(const struct fs_handle *h)
{
    return h->fs->options.data == FS_DATA_PAGES && !h->fs->maps_shared &&
           h->number != 0 &&
           (h->flags & (O_ACCMODE | O_DIRECT | FS_OPEN_EXEC)) == O_RDONLY;
}

bool fs_node_shows_committed(const struct fs_node *n, uint32_t thread)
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

bool fs_handle_may_map(const struct fs_handle *h)
{
    return h->fs->maps_shared && (h->flags & O_ACCMODE) == O_RDWR &&
           h->untold != FS_HANDLE_LOST;
}

bool fs_node_may_map(const struct fs_node *n)
{
    for (const struct fs_index_entry *e = fs_index_first(n, FS_BY_MODE, O_RDWR);
         e != NULL; e = fs_index_next(e)) {
        if (fs_handle_may_map(e->handle)) {
            return true;
        }
    }
    /* The loop above misses handles whose RELEASE has arrived. Return true for
     * such a handle too, as long as the pages written through its mapping are
     * still being published. */
    return fs_pages_buffer(n) != NULL;
}

bool fs_node_is_mapped(const struct fs_node *n)
{
    list_each (at, &n->file->pages) {
        if (pages_at(at)->use != FS_PAGES_READ_ONLY) {
            return true;
        }
    }
    return false;
}

bool fs_handle_writes_pages(const struct fs_handle *h)
{
    list_each (at, &h->node->file->pages) {
        if (pages_at(at)->use == FS_PAGES_WRITTEN) {
            return fs_handle_may_map(h);
        }
    }
    return false;
}

void fs_pages_lose(struct fs_node *n)
{
    list_each (at, &n->file->pages) {
        pages_at(at)->had_loss = true;
    }
    list_each (at, &n->handles) {
        struct fs_handle *h = container_of(at, struct fs_handle, node_link);
        if (fs_handle_may_map(h)) {
            h->untold = FS_HANDLE_LOST;
            fs_handle_touch(h);
        }
    }
}

/* Whether the kernel opened the handle to execute a binary, which it maps, as
 * opposed to a script, which it does not. A binary is recognized by its ELF
 * header, or by page reads through the handle. The second test is needed after
 * a crash, when the handle's contents are not loaded. */
static bool runs_binary(const struct fs_handle *h)
{
    return (h->flags & FS_OPEN_EXEC) != 0 &&
           (h->reading->pages != FS_PAGES_UNREAD ||
            bytes_starts_with(fs_handle_content(h), bytes_of("\177ELF")));
}

bool fs_node_is_running(const struct fs_node *n)
{
    list_each (at, &n->handles) {
        if (runs_binary(container_of(at, struct fs_handle, node_link))) {
            return true;
        }
    }
    return false;
}

bool fs_writing_may_map(const struct fs_writing *w)
{
    list_each (at, &w->views) {
        if (fs_handle_may_map(container_of(at, struct fs_handle, shown))) {
            return true;
        }
    }
    return false;
}

/* A write buffer that replaces the whole value is not shown in mappings, unless
 * its writer can map the file too. The mount does not see that writer's mapping
 * if a reader fills the pages first, so it takes a hole as the sign of one. */
bool fs_pages_share(const struct fs_writing *w)
{
    if (!fs_writing_is_dirty(w) || fs_writing_spoils(w) != ST_OK) {
        return false;
    }
    if (!fs_node_is_mapped(w->node)) {
        return fs_draft_has_hole(&w->draft) && fs_writing_may_map(w);
    }
    return w->edits != FS_EDITS_EMPTY || fs_writing_may_map(w);
}

struct fs_writing *fs_pages_buffer(const struct fs_node *n)
{
    if (!fs_node_is_mapped(n)) {
        return NULL;
    }
    list_each (at, &n->file->buffers) {
        struct fs_writing *w = container_of(at, struct fs_writing, link);
        if ((w->sources & FS_FROM_PAGES) != 0 && fs_writing_is_dirty(w)) {
            return w;
        }
    }
    return NULL;
}

/* --- the baseline: a copy of what the kernel last read or wrote back --- */

void fs_baseline_set(struct fs_pages *p, uint64_t offset, size_t size,
                     struct bytes data)
{
    const size_t first = offset / FS_BLOCK_SIZE;
    const size_t end = first + (size + FS_BLOCK_SIZE - 1) / FS_BLOCK_SIZE;
    if (end > p->baseline_count) {
        p->baseline = (struct fs_baseline **)xrealloc(
            (void *)p->baseline, 2 * end * sizeof *p->baseline);
        while (p->baseline_count < 2 * end) {
            p->baseline[p->baseline_count++] = NULL;
        }
    }
    for (size_t i = first; i < end; i++) {
        const struct bytes block =
            fs_slice(data, (i - first) * FS_BLOCK_SIZE, FS_BLOCK_SIZE);
        free(p->baseline[i]);
        p->baseline[i] = xcalloc(1, sizeof **p->baseline);
        p->baseline[i]->cleared_from = FS_BLOCK_SIZE;
        if (block.size > 0) {
            memcpy(p->baseline[i]->bytes, block.data, block.size);
        }
    }
}

struct fs_baseline *fs_baseline_at(const struct fs_pages *p, uint64_t offset)
{
    const uint64_t i = offset / FS_BLOCK_SIZE;
    return offset % FS_BLOCK_SIZE == 0 && i < p->baseline_count ? p->baseline[i]
                                                                : NULL;
}

void fs_baseline_doubt(const struct fs_pages *p, uint64_t from, uint64_t to)
{
    while (from < to) {
        const uint32_t skip = (uint32_t)(from % FS_BLOCK_SIZE);
        struct fs_baseline *block = fs_baseline_at(p, from - skip);
        if (block != NULL && skip < block->cleared_from) {
            block->cleared_from = skip;
        }
        from += FS_BLOCK_SIZE - skip;
    }
}

void fs_baseline_zero(const struct fs_node *n, uint64_t offset, uint64_t size)
{
    list_each (at, &n->file->pages) {
        const struct fs_pages *p = pages_at(at);
        for (uint64_t from = offset;
             from - offset < size &&
             from / FS_BLOCK_SIZE < p->baseline_count;) {
            const uint64_t left = size - (from - offset);
            const uint64_t skip = from % FS_BLOCK_SIZE;
            const uint64_t room = FS_BLOCK_SIZE - skip;
            struct fs_baseline *block = fs_baseline_at(p, from - skip);
            if (block != NULL) {
                memset(block->bytes + skip, 0, left < room ? left : room);
            }
            from += room;
        }
    }
}

void fs_baseline_clear(struct fs_pages *p)
{
    for (size_t i = 0; i < p->baseline_count; i++) {
        free(p->baseline[i]);
    }
    free((void *)p->baseline);
    p->baseline = NULL;
    p->baseline_count = 0;
}

/* --- handover --- */

static void carry_baseline(struct fs_carry *c, struct fs_pages *p)
{
    const size_t count = fs_carry_count(c, p->baseline_count);
    for (size_t i = 0; i < count; i++) {
        if (c->loads) {
            const struct bytes block = read_sized(&c->from);
            if (block.size > 0) {
                fs_baseline_set(p, i * FS_BLOCK_SIZE, FS_BLOCK_SIZE, block);
            }
        } else {
            write_sized(c->to, p->baseline[i] != NULL
                                   ? (struct bytes){p->baseline[i]->bytes,
                                                    FS_BLOCK_SIZE}
                                   : BYTES_NONE);
        }
        if (fs_baseline_at(p, i * FS_BLOCK_SIZE) != NULL) {
            CARRY(c, p->baseline[i]->cleared_from);
        }
    }
}

static void carry_files(struct fs_carry *c)
{
    const size_t count = fs_carry_list(c, &c->fs->pages);
    struct list *at = &c->fs->pages;
    for (size_t i = 0; i < count; i++) {
        struct fs_pages *p =
            c->loads ? NULL : container_of(at->next, struct fs_pages, link);
        struct fs_node *n = p != NULL ? p->node : NULL;
        uint64_t id = p != NULL ? p->id : 0;
        fs_carry_node(c, &n);
        CARRY(c, id);
        if (n == NULL) {
            c->from.failed = true;
            return;
        }
        p = fs_pages_of(c->fs, n, id);
        CARRY(c, p->use);
        CARRY(c, p->had_loss);
        CARRY(c, p->revision);
        fs_size_carry(c, p);
        carry_baseline(c, p);
        fs_pages_check(n);
        at = &p->link;
    }
}

void fs_pages_carry(struct fs_carry *c)
{
    const bool is_saved = !c->is_journal;
    list_each (at, &c->fs->handles) {
        struct fs_handle *h = container_of(at, struct fs_handle, link);
        if (c->loads) {
            fs_size_forget_bound(h->node);
        }
        if (is_saved) {
            /* Dirty pages are published as the user who opened the file. */
            CARRY(c, h->opener.uid);
            CARRY(c, h->opener.gid);
            if (fs_writing_is_first(h)) {
                CARRY(c, h->writing->sources);
                CARRY(c, h->writing->retained);
            }
        } else if (c->loads && h->reading->pages != FS_PAGES_UNREAD) {
            struct fs_pages *p = fs_pages_of(c->fs, h->node, h->node->id);
            p->had_loss |= (h->flags & O_ACCMODE) == O_RDWR;
            fs_size_forget(p);
        }
    }
    if (is_saved) {
        carry_files(c);
    }
}
