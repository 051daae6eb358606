/* Appends to a large value without fetching it.
 *
 * A process that opens a file only to append cannot read it, so a large value
 * is not fetched at that open. The handle and its write buffer know only the
 * size and checksum of the existing bytes, and only the appended bytes are
 * published (kv_put.behind). The value is fetched later if it is needed, for
 * example when the process reads its own log or truncates it. */

#include <errno.h>
#include <fcntl.h>

#include "fs/core/target.h"
#include "fs/file/handle.h"
#include "fs/file/memory.h"
#include "fs/file/reading_private.h"
#include "fs/file/sparse.h"
#include "lib/base/hash/crc32c.h"

bool fs_value_is_large(const struct fs *fs, uint64_t size)
{
    const uint64_t min = fs_status(fs).behind_min;
    return min > 0 && size >= min;
}

bool fs_starts_with(struct bytes value, const struct fs_before *before,
                    struct bytes then)
{
    if (value.size < before->size) {
        return false;
    }
    const struct bytes first = {value.data, (size_t)before->size};
    return (first.size == 0 || crc32c(0, first) == before->sum) &&
           bytes_starts_with(bytes_after(value, first.size), then);
}

void fs_writing_fill(struct fs_writing *w, const struct kv_item *item)
{
    if (fs_writing_is_sparse(w)) {
        fs_sparse_fill(w, item->value);
    } else {
        fs_draft_put_before(&w->draft, item->value);
    }
    payload_drop(w->base);
    w->base = item->value.size > 0 ? payload_copy_of(item->value) : NULL;
    w->base_revision = item->mod_revision;
    w->before = (struct fs_before){0};
}

static void take(struct fs_handle *h, const struct kv_item *item)
{
    if (h->writing == NULL) {
        fs_handle_pin(h, item);
    } else if (!fs_writing_is_publishing(h->writing)) {
        fs_writing_fill(h->writing, item);
    }
}

static int64_t revision_of(const struct fs_handle *h)
{
    return h->writing != NULL ? h->writing->base_revision : h->pinned_revision;
}

/* Returns the next revision at which the file may still have the value that was
 * not found at `tried`, or else `newest`. */
static int64_t next_revision(const struct fs_call *c, int64_t tried,
                             int64_t newest)
{
    const int64_t compacted = fs_status(c->fs).compact_revision;
    const int64_t next = compacted > tried ? compacted : c->node->renamed_in;
    return next > tried && (newest == 0 || next < newest) ? next : newest;
}

/* Whether the handle is a writer's that has shown no bytes of the file. */
static bool is_unread_writer(const struct fs_handle *h)
{
    return fs_handle_writes(h) && h->reading->read_ns == 0;
}

/* Handles the response to a fetch of the value that a handle appends to. So far
 * the handle knows only that value's size and checksum. If the fetched value
 * begins with bytes that match them, the handle gets those bytes. If not, as
 * after a compaction or a rename, later values up to the newest are tested
 * in the same way. If none of them matches, the handle gets the whole
 * newest value, but only if nothing was read through the handle. */
static void fetched(struct fs_call *c)
{
    struct fs_handle *h = c->handle;
    struct kv_range_spec *range = &c->range.spec;
    const struct kv_range_result *r = &c->range.result;
    const enum status st = fs_call_status(c);
    const bool answered =
        st == ST_OK || st == ST_COMPACTED || st == ST_FUTURE_REVISION;
    /* The revision that has the file's newest value; 0 means the current
     * revision. */
    const int64_t newest =
        fs_node_is_removed(c->node) ? fs_node_value_revision(c->node) : 0;
    const bool is_newest = range->revision == newest;
    if (!fs_call_has_handle(c) || fs_handle_before(h)->size == 0) {
        /* Restart the operation, which fetches again if necessary. */
        fs_call_continue(c);
        return;
    }
    if (st == ST_FUTURE_REVISION && range->revision <= c->fs->seen_revision) {
        /* After a crash, the store is older than the inode until the WAL has
         * been replayed. */
        fs_request_retry_in(&c->request, FS_ELECTION_LOOK_NS);
        return;
    }
    struct kv_item item = {0};
    if (st == ST_OK && r->items_count > 0) {
        item = r->items[0];
    }
    const struct fs_before *before = fs_handle_before(h);
    const bool has = fs_starts_with(item.value, before, BYTES_NONE);
    if (has && item.value.size > before->size) {
        item.value.size = item.value_size = (size_t)before->size;
        item.mod_revision = revision_of(h);
    }
    if (has || (is_newest && item.mod_revision != 0 && is_unread_writer(h) &&
                (newest == 0 ? fs_ino_of(&item) == c->node->ino
                             : item.mod_revision == c->node->mod_revision))) {
        /* The open has not counted the value. */
        const bool fits =
            h->writing != NULL || !is_unread_writer(h) ||
            fs_memory_take_open(c->fs, h->opener.uid, c->node, &item);
        if (!fs_call_fails(c, fits ? 0 : ENOMEM)) {
            take(h, &item);
            fs_call_continue(c);
        }
    } else if (!is_newest && answered) {
        const int64_t next = next_revision(c, range->revision, newest);
        range = fs_call_read(c, c->node);
        range->revision = next;
        range->serializable = true;
        fs_call_ask(c, fetched);
    } else {
        fs_reply_status(c, answered ? ST_IO : st);
    }
}

void fs_handle_fetch(struct fs_call *c, struct fs_handle *h,
                     void (*again)(struct fs_call *c))
{
    fs_call_hold_node(c, h->node);
    fs_call_set_handle(c, h);
    if (fs_publish_waits(c, NULL, h->writing, again)) {
        return;
    }
    struct kv_item last; /* of a removed file, whose key may be compacted */
    if (fs_node_last_item(h->node, &last) && fs_handle_before(h)->size > 0 &&
        (last.mod_revision == revision_of(h) ||
         (h->writing != NULL && fs_writing_is_sparse(h->writing)))) {
        last.value_sum = crc32c(0, last.value);
        take(h, &last);
        again(c);
        return;
    }
    struct kv_range_spec *range = fs_call_read(c, h->node);
    range->revision = revision_of(h);
    /* A serializable read is enough, because this mount has already received
     * that revision. */
    range->serializable = true;
    fs_call_set_continuation(c, again);
    fs_call_ask(c, fetched);
}
