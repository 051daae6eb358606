/* Reading on: when an open file shows a later revision (filesystem.md V2).
 *
 * A view is one revision while it is read.  It moves between passes:
 *   told the end      at the next fstat, and at the next read of the beginning
 *                     when it had been read in order from there
 *   waiting there     at a read that finds nothing, when the later value only
 *                     adds to what was read, or is shorter than that; so does
 *                     who has written there and reads for the first time.  The
 *                     first such read ends a pass (`cat`) and asks nobody
 *                     whether there is news; those after it do
 *   not read yet      at an fstat some time after the open, when there is news
 *   a lock granted    at the next use
 * Who reads from the end, as archives and `tail` are read, may still want the
 * rest of it: there an fstat counts only after a pause.  tail reads exactly as
 * much as fstat says, and is never told that there is no more: it is enough to
 * have come to the end.
 */

#include "fs/core/target.h"
#include "fs/file/handle.h"

#define PAUSE_NS 50000000LL

static uint64_t pinned_size(const struct fs_handle *h)
{
    return h->before.size + payload_bytes(h->pinned).size;
}

/* It has something of its own to show. */
static bool is_written(const struct fs_handle *h)
{
    const struct fs_writing *w = h->writing;
    return w != NULL && (fs_writing_is_publishing(w) || fs_writing_is_dirty(w));
}

bool fs_handle_moves(struct fs_handle *h, enum fs_use use, uint64_t offset)
{
    const struct fs *fs = h->fs;
    const bool paused = fs->now_ns - h->read_ns >= PAUSE_NS;
    if (is_written(h) || h->node->life == FS_GONE || h->node->life == FS_NEW) {
        return false;
    }
    if (h->renews) {
        return true;
    }
    switch (use) {
    case FS_USE_STAT:
        /* Who is told that it is empty does not read; `tail -n 0` begins at the
         * end. */
        return pinned_size(h) == 0 || (h->at_end && (h->in_order || paused)) ||
               (h->read_ns == 0 && !h->mapped &&
                fs->now_ns - h->opened_ns >= PAUSE_NS &&
                h->node->mod_revision > h->pinned_revision);
    case FS_USE_READ:
        if (offset == 0 && (pinned_size(h) > 0 || h->told)) {
            return h->told && h->in_order;
        }
        return (h->told || pinned_size(h) == 0 || h->read_ns == 0) &&
               offset >= pinned_size(h) &&
               (h->waited_ns != 0 || (h->told && paused) ||
                h->node->mod_revision > h->pinned_revision);
    case FS_USE_SEEK:
        break;
    }
    return false;
}

void fs_handle_was_read(struct fs_handle *h, uint64_t offset, size_t asked,
                        size_t got)
{
    const uint64_t size = fs_handle_size(h);
    if (asked == 0) {
        return;
    }
    h->in_order = offset == 0 || (h->in_order && offset == h->read_to);
    h->read_to = offset + got;
    h->at_end = offset + got >= size;
    h->told = h->at_end && got < asked;
    h->read_ns = h->fs->now_ns;
    h->waited_ns = got > 0 ? 0 : h->waited_ns != 0 ? h->waited_ns : h->read_ns;
}

bool fs_node_shows(const struct fs_node *n, const struct fs_handle *h)
{
    list_each (at, &n->handles) {
        if (at == &h->node_link) {
            return true;
        }
    }
    return false;
}

/* Whether who reads on behind the end may be given this value. */
static bool continues(const struct fs_handle *h, uint64_t offset,
                      struct bytes value)
{
    const bool waits =
        h->waited_ns != 0 && h->fs->now_ns - h->waited_ns >= PAUSE_NS;
    return fs_starts_with(value, &h->before, payload_bytes(h->pinned)) ||
           (waits && value.size <= offset);
}

static void got(struct fs_call *c)
{
    struct fs_handle *h = c->handle;
    const struct kv_range_result *r = &c->range.result;
    const bool reads_on =
        c->op.use == FS_USE_READ && !h->renews && c->offset != 0;
    if (!fs_node_shows(c->node, h)) {
        c->handle = NULL; /* an fstat, and another thread's close */
        c->after(c);
        return;
    }
    /* Who waits at the end of a log waits on while there is no leader. */
    if (fs_call_status(c) != ST_OK && c->op.use == FS_USE_READ && !reads_on) {
        fs_reply_status(c, fs_call_status(c));
        return;
    }
    if (fs_call_status(c) == ST_OK && !is_written(h) && r->items_count > 0 &&
        fs_ino_of(&r->items[0]) == h->node->ino &&
        r->items[0].mod_revision > h->pinned_revision &&
        (!reads_on || continues(h, (uint64_t)c->offset, r->items[0].value))) {
        fs_writing_leave(h);
        fs_handle_pin(h, &r->items[0]);
    }
    h->renews = h->renews && fs_call_status(c) != ST_OK;
    c->after(c);
}

void fs_handle_move(struct fs_call *c, struct fs_handle *h, enum fs_use use,
                    void (*next)(struct fs_call *c))
{
    fs_call_hold_node(c, h->node);
    c->handle = h;
    c->op.use = use;
    c->after = next;
    struct kv_range_spec *range = fs_call_read(c, h->node);
    range->keys_only = h->appends && h->before.size > 0;
    /* Who follows a log asks often, and it may be large. */
    range->min_mod_revision = h->pinned_revision + 1;
    range->serializable = c->fs->options.consistency == FS_SERIALIZABLE;
    fs_call_ask(c, got);
}
