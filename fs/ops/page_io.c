/* Fills the kernel's page cache, and takes its dirty pages back.
 *
 * All handles share the pages, so a page read gets the file's newest value,
 * whichever revision its handle shows (fs-M1). A write-back becomes edits of a
 * write buffer, and is answered when they are published (fs-M3, fs-M4). */

#include "fs/ops/page_io.h"

#include <errno.h>
#include <unistd.h>

#include "fs/core/target.h"
#include "fs/file/overdue.h"
#include "fs/file/pages.h"
#include "fs/file/size/size.h"
#include "fs/file/working_copy.h"
#include "fs/lock/lock.h"

/* Write-backs that follow each other within this interval are published
 * together. The interval grows by a nanosecond for each byte of the file,
 * because a larger file costs more to publish. */
#define BATCH_NS 1000000LL
/* continues_run() publishes single-page write-backs together once RUN_MIN of
 * them have followed each other, with pauses shorter than RUN_NS. */
#define RUN_MIN 4
#define RUN_NS  100000000LL
/* A buffer with this many changed ranges is published before it gets more. */
#define SPANS_MAX (1U << 20)

static struct fs_pages *pages_of(const struct fs_call *c)
{
    return fs_pages_of(c->fs, c->handle->node, c->op.pages.id);
}

static struct fs_writing *buffer_at(struct list *at)
{
    return container_of(at, struct fs_writing, link);
}

/* --- publishing the write buffers that pages depend on --- */

/* Whether the buffer's contents lack a part of the newest committed value. */
static bool is_incomplete(const struct fs_writing *w)
{
    return (w->before.size > 0 && !fs_node_is_gone(w->node)) ||
           (!fs_draft_replaces(&w->draft) &&
            (w->rebased || w->base_revision != w->node->mod_revision));
}

static void continue_if_published(struct fs_call *c)
{
    if (c->outcome == ST_OK) {
        fs_call_continue(c);
    } else if (c->fallback == NULL || !c->fallback(c)) {
        fs_reply_status(c, c->outcome);
    }
}

/* Starts to publish the buffer, as its timer would. Returns true if the call
 * now waits for the publication, and will continue with `next`. If memory
 * mappings must show the buffer's edits, the call always waits, and fails if
 * the publication fails. For any other buffer, returns false if it cannot be
 * published now. */
static bool publishes(struct fs_call *c, struct fs_writing *w, fs_step *next)
{
    if (fs_pages_share(w)) {
        fs_call_set_continuation(c, next);
        fs_publish_for(c, w, FS_PUBLISH_LATE, continue_if_published);
        return true;
    }
    const bool waits = fs_status(c->fs).writable && !fs_writing_is_overdue(w) &&
                       (fs_writing_is_publishing(w) ||
                        (fs_writing_is_ready(w) && w->untold == ST_OK));
    if (waits) {
        fs_publish_for(c, w, FS_PUBLISH_LATE, next);
    }
    return waits;
}

bool fs_pages_wait_for_edits(struct fs_call *c, const struct fs_writing *own,
                             fs_step *next)
{
    if (!fs_node_is_mapped(c->node)) {
        return false;
    }
    list_each (at, fs_buffers_of(c->node)) {
        struct fs_writing *w = buffer_at(at);
        if (fs_pages_share(w) && (w != own || is_incomplete(w)) &&
            publishes(c, w, next)) {
            return true;
        }
    }
    return false;
}

/* Returns the buffer that the handle's page reads show, or NULL. */
static struct fs_writing *shown_buffer(const struct fs_handle *h)
{
    if (h->writing != NULL && fs_writing_is_dirty(h->writing)) {
        return h->writing;
    }
    list_each (at, fs_buffers_of(h->node)) {
        if (fs_pages_share(buffer_at(at))) {
            return buffer_at(at);
        }
    }
    return NULL;
}

/* --- reading --- */

static void read_step(struct fs_call *c);

/* Whether a page read must rebase the buffer itself, because its publication
 * fails. */
static bool needs_merge(const struct fs_writing *w)
{
    return w != NULL && w->retained != 0 && !w->draft.appended &&
           w->before.size == 0 && is_incomplete(w);
}

/* Whether the read must wait until the buffer is published. Appends are one
 * reason: they increase the kernel's file size at once, but their offset in the
 * file is not known until they are committed. */
static bool comes_first(const struct fs_call *c, const struct fs_writing *w,
                        const struct fs_writing *shown)
{
    if (w == shown) {
        return is_incomplete(w) && !needs_merge(w);
    }
    return fs_pages_share(w) ||
           (fs_writing_is_dirty(w) && w->edits == FS_EDITS_GROW &&
            c->fs->options.publish_idle_ms > 0 &&
            (uint64_t)c->offset + c->size > w->node->size);
}

/* Extends `data`, a reply that is shorter than requested, with bytes from the
 * write buffers that have grown the file. The kernel's file size includes those
 * unpublished bytes, so it would otherwise show zeros in their place. */
static struct bytes with_tail(struct fs_call *c, struct bytes data)
{
    buf_clear(&c->data);
    buf_append(&c->data, data);
    list_each (at, fs_buffers_of(c->handle->node)) {
        const struct fs_writing *w = buffer_at(at);
        const uint64_t from = (uint64_t)c->offset + c->data.size;
        if (from >= fs_writing_size(w)) {
            continue;
        }
        if (w->edits != FS_EDITS_EMPTY && from >= w->had &&
            from >= w->before.size) {
            buf_append(&c->data, fs_slice(buf_bytes(&w->draft.content),
                                          from - fs_writing_offset(w),
                                          c->size - c->data.size));
        } else {
            fs_pages_mark_stale(c->handle->node);
        }
    }
    return buf_bytes(&c->data);
}

/* Whether the handle's page reads hide a rewrite whose writer can map the file.
 */
static bool hides_rewrite(const struct fs_handle *h)
{
    list_each (at, fs_buffers_of(h->node)) {
        const struct fs_writing *w = buffer_at(at);
        if (w != h->writing && fs_draft_replaces(&w->draft) &&
            !fs_pages_share(w) && fs_writing_may_map(w)) {
            return true;
        }
    }
    return false;
}

static void reply_pages(struct fs_call *c, struct bytes value)
{
    struct fs_handle *h = c->handle;
    struct fs_pages *p = pages_of(c);
    const uint64_t offset = (uint64_t)c->offset;
    struct bytes data = fs_slice(value, offset, c->size);
    /* Record how far the handle has read. Limit that to the size of the
     * handle's own copy of the file, which may be older than `value`. */
    const uint64_t left =
        fs_handle_size(h) > offset ? fs_handle_size(h) - offset : 0;
    fs_handle_pages_were_read(h, offset,
                              left < c->size ? (size_t)left : c->size);
    if (data.size < c->size) {
        data = with_tail(c, data);
    }
    const uint64_t known = fs_size_fill(p, offset, c->size, data.size);
    if (!fs_node_is_mapped(h->node) && hides_rewrite(h)) {
        /* A write-back of these pages must fail. It would lose every stored
         * byte that equals the old value's. */
        fs_baseline_clear(p);
    } else if (fs_node_may_map(h->node)) {
        const uint64_t from = offset > known ? offset : known;
        fs_baseline_set(p, offset, c->size, data);
        if (known < h->node->size && from < offset + data.size) {
            fs_baseline_doubt(p, from, offset + data.size);
            /* The kernel may zero the bytes beyond the file size that it knows.
             * Drop the cached pages, so that it reads them again. */
            fs_pages_discard(p);
        }
    }
    if (data.size < c->size) {
        fs_short_read_reply(c, p);
    } else {
        fs_reply_bytes(c, data);
    }
}

static void set_value(struct fs_pages *p, struct payload *value,
                      int64_t revision)
{
    payload_drop(p->value);
    p->value = value;
    p->value_revision = revision;
}

/* Makes p->value the newest value, if the mount has that in memory. */
static bool finds_value(struct fs_pages *p)
{
    const struct fs_node *n = p->node;
    if (p->value_revision == n->mod_revision) {
        return true;
    }
    if (n->size == 0 || n->last_value != NULL) {
        set_value(p, payload_hold(n->last_value), n->mod_revision);
        return true;
    }
    list_each (at, &n->handles) {
        const struct fs_handle *h =
            container_of(at, struct fs_handle, node_link);
        if (h->pinned_revision == n->mod_revision &&
            payload_bytes(h->pinned).size == n->size) {
            set_value(p, payload_hold(h->pinned), n->mod_revision);
            return true;
        }
    }
    return false;
}

/* Replies with the contents that read(2) on this handle would return. */
static void read_own(struct fs_call *c)
{
    if (fs_handle_before(c->handle)->size > 0) {
        fs_handle_fetch(c, c->handle, read_step);
    } else {
        reply_pages(c, fs_handle_content(c->handle));
    }
}

static void read_rebased(struct fs_call *c, struct fs_writing *w,
                         const struct fs_pages *p)
{
    const struct kv_item item = {.value = payload_bytes(p->value),
                                 .value_size = payload_bytes(p->value).size,
                                 .mod_revision = p->value_revision};
    if (fs_writing_is_overdue(w)) {
        reply_pages(c, item.value);
        return;
    }
    if (fs_writing_is_publishing(w)) {
        /* The retry has its own deadline, and its failure is not the read's. */
        fs_timer_stop(c->fs, &c->request.deadline);
        fs_call_wait(c, &w->waiters, read_step);
        return;
    }
    fs_writing_rebase(w, &item);
    reply_pages(c, buf_bytes(&w->draft.content));
}

static void fetched(struct fs_call *c)
{
    const struct fs_node *n = c->handle->node;
    struct fs_pages *p = pages_of(c);
    const enum status st = fs_call_status(c);
    const struct kv_item *item =
        st == ST_OK ? fs_first(&c->range.result) : NULL;
    const bool is_last = c->range.spec.revision != 0;
    const bool found = item != NULL && (is_last || fs_ino_of(item) == n->ino);
    if (found && !is_last && item->mod_revision < n->mod_revision &&
        item->value_sum != n->sum) {
        /* After a crash, the store is older than the inode until the WAL has
         * been replayed. */
        fs_request_retry_in(&c->request, FS_ELECTION_LOOK_NS);
    } else if (found) {
        if (!finds_value(p)) {
            set_value(p, payload_copy_of(item->value), n->mod_revision);
        }
        read_step(c);
    } else if (is_last && p->value_revision > c->handle->pinned_revision) {
        /* The removed file's final value is compacted, so reply with the copy
         * in memory. */
        reply_pages(c, payload_bytes(p->value));
    } else if (is_last) {
        read_own(c);
    } else if (st == ST_OK &&
               (fs_node_is_gone(n) ||
                !bytes_equal(fs_node_key(n), c->range.spec.keys.key))) {
        read_step(c);
    } else {
        fs_reply_status(c, st != ST_OK ? st : ST_IO);
    }
}

static void read_step(struct fs_call *c)
{
    struct fs_handle *h = c->handle;
    const struct fs_node *n = h->node;
    struct fs_pages *p = pages_of(c);
    if (fs_handle_may_map(h) && fs_mapping_waits(c, p, read_step)) {
        return;
    }
    struct fs_writing *shown = shown_buffer(h);
    list_each (at, fs_buffers_of(n)) {
        struct fs_writing *w = buffer_at(at);
        if (!comes_first(c, w, shown)) {
            continue;
        }
        /* Make further appends wait, or the read could wait forever. */
        if (w->edits == FS_EDITS_GROW) {
            fs_size_delay_appends(p);
        }
        if (publishes(c, w, read_step)) {
            return;
        }
    }
    const bool is_whole = shown != NULL && !needs_merge(shown);
    if ((h->flags & FS_OPEN_EXEC) != 0 || (is_whole && shown == h->writing)) {
        read_own(c);
    } else if (is_whole && shown->before.size == 0) {
        reply_pages(c, buf_bytes(&shown->draft.content));
    } else if (needs_merge(shown) && finds_value(p)) {
        read_rebased(c, shown, p);
    } else if (finds_value(p)) {
        reply_pages(c, payload_bytes(p->value));
    } else if (n->state == FS_NODE_REWRITTEN || fs_node_is_unnamed(n)) {
        read_own(c); /* no revision has the value, and a crash has lost it */
    } else {
        /* This mount has received the revision, so no quorum is needed. */
        struct kv_range_spec *range = fs_call_read(c, n);
        range->revision = fs_node_is_gone(n) ? fs_node_value_revision(n) : 0;
        range->serializable = true;
        fs_call_ask(c, fetched);
    }
}

/* Begins the call for a page read or write-back. The mount's limit on pending
 * calls does not apply, because an error would mean SIGBUS or lost data. The
 * kernel itself limits the number of such requests. */
static struct fs_call *begin(fuse_req_t req, fuse_ino_t id, struct fs_handle *h,
                             size_t size, off_t offset)
{
    struct fs_call *c = fs_call_begin(h->fs, req, FS_CALL_CLOSES);
    fs_call_hold_node(c, h->node);
    c->handle = h;
    c->size = size;
    c->offset = offset;
    c->op.pages.id = id;
    c->op.pages.began_ns = h->fs->now_ns;
    return c;
}

void fs_read_pages(fuse_req_t req, fuse_ino_t id, struct fs_handle *h,
                   size_t size, off_t offset)
{
    struct fs_call *c = begin(req, id, h, size, offset);
    struct fs_pages *p = pages_of(c);
    c->kind = FS_CALL_READS;
    fs_working_copy_join(h);
    /* The opener's credentials were lost in a crash, so use the reader's. */
    if (h->opener.gid == UINT32_MAX) {
        h->opener.uid = c->who.uid;
        h->opener.gid = c->who.gid;
    }
    if (p->run.length < RUN_MIN) {
        p->run.length = 0;
    }
    read_step(c);
}

/* --- writing back --- */

/* Fails a write-back with EIO. The kernel marks the pages clean even after an
 * error, so their data is lost. */
static bool refuse(struct fs_call *c)
{
    struct fs_node *n = c->handle->node;
    if (c->handle->untold != FS_HANDLE_LOST) {
        c->handle->untold = FS_HANDLE_LOST;
        fs_handle_touch(c->handle);
        fs_pages_lose(n);
    }
    fs_pages_discard(pages_of(c));
    fs_pages_closed(n);
    fs_reply_errno(c, EIO);
    return true;
}

static bool has_baseline(const struct fs_call *c, const struct fs_pages *p)
{
    for (size_t at = 0; at < c->size; at += FS_BLOCK_SIZE) {
        if (fs_baseline_at(p, (uint64_t)c->offset + at) == NULL) {
            return false;
        }
    }
    return true;
}

/* Writes to the draft the bytes of `block` that differ from `baseline`, the
 * mount's copy of the block's earlier contents. Trailing zeros from
 * baseline->cleared_from on are skipped, because the kernel, not a program, may
 * have written them. */
static void write_changes(struct fs_draft *d, uint64_t offset,
                          struct bytes block, struct fs_baseline *baseline)
{
    while (block.size > baseline->cleared_from &&
           block.data[block.size - 1] == 0) {
        block.size--;
    }
    for (size_t from = 0; from < block.size; from++) {
        size_t to = from;
        while (to < block.size && block.data[to] != baseline->bytes[to]) {
            to++;
        }
        if (to > from) {
            fs_draft_write(d, offset + from, fs_slice(block, from, to - from));
        }
        from = to;
    }
    memcpy(baseline->bytes, block.data, block.size);
}

/* Whether this write-back continues a long run of single-page write-backs. Such
 * a run occurs when the kernel drops dirty pages: it writes them back one by
 * one, and waits for each reply. Publishing after each page would take
 * quadratic time, and no program has asked for it. So after RUN_MIN pages, each
 * write-back is answered at once, and the file is published when the run
 * ends. */
static bool continues_run(const struct fs_call *c, struct fs_pages *p,
                          const struct fs_writing *w)
{
    const bool continues = c->size <= (size_t)getpagesize() &&
                           list_is_empty(&w->waiters) &&
                           (uint64_t)c->offset > p->run.offset &&
                           c->op.pages.began_ns >= p->run.at_ns &&
                           c->op.pages.began_ns - p->run.at_ns < RUN_NS;
    p->run.length = continues ? p->run.length + 1 : 0;
    p->run.offset = (uint64_t)c->offset;
    return p->run.length >= RUN_MIN;
}

static void reply_written(struct fs_call *c)
{
    pages_of(c)->run.at_ns = c->fs->now_ns;
    fs_reply_write(c, c->size);
}

/* Answers a write-back after the attempt to publish it. After a failure, the
 * write buffer normally keeps the data for the next attempt. If the buffer was
 * discarded because a file lock was lost, refuse() reports the loss of the
 * data. */
static void published(struct fs_call *c)
{
    if (c->outcome == ST_OK) {
        reply_written(c);
    } else if (c->handle->writing == NULL) {
        (void)refuse(c);
    } else {
        fs_reply_status(c, c->outcome);
    }
}

static void write_step(struct fs_call *c)
{
    struct fs_handle *h = c->handle;
    struct fs_pages *p = pages_of(c);
    if (!fs_handle_may_map(h) || fs_lock_is_lost(h) ||
        h->opener.gid == UINT32_MAX || !has_baseline(c, p) ||
        fs_mapping_has_former_holder(h->node)) {
        (void)refuse(c);
        return;
    }
    if (fs_mapping_waits(c, p, write_step)) {
        return;
    }
    if (p->use != FS_PAGES_WRITTEN) {
        fs_pages_set_use(p, FS_PAGES_WRITTEN);
        fs_mapping_review(p);
    }
    /* Each publication that the call waits for has its own deadline. */
    fs_timer_stop(c->fs, &c->request.deadline);
    struct fs_writing *w = fs_writing_of(h, c->who.thread);
    list_each (at, fs_buffers_of(h->node)) {
        struct fs_writing *other = buffer_at(at);
        if ((other == w ? w->draft.spans_count >= SPANS_MAX
                        : fs_pages_share(other)) &&
            publishes(c, other, write_step)) {
            return;
        }
    }
    if (fs_publish_waits(c, NULL, w, write_step)) {
        return;
    }
    w = fs_writing_begin_pages(h, &c->who);
    if (w->before.size > 0) {
        fs_handle_fetch(c, h, write_step);
        return;
    }
    for (size_t at = 0; at < c->size; at += FS_BLOCK_SIZE) {
        const uint64_t offset = (uint64_t)c->offset + at;
        write_changes(&w->draft, offset,
                      fs_slice(buf_bytes(&c->data), at, FS_BLOCK_SIZE),
                      fs_baseline_at(p, offset));
    }
    /* A write-back ends inside a page only at the kernel's file size. */
    const uint64_t end = (uint64_t)c->offset + c->size;
    const uint64_t page = (uint64_t)getpagesize();
    if (end % page != 0) {
        fs_size_pad(p, end);
    }
    if (end < h->node->size && !w->draft.cut) {
        fs_baseline_doubt(p, end, (end + page - 1) / page * page);
    }
    buf_fini(&c->data);
    c->data = (struct buf){.size = 0};
    fs_mapping_fence(p, w);
    const bool is_run = continues_run(c, p, w);
    fs_writing_wrote_pages(w, is_run ? RUN_NS
                                     : BATCH_NS + (int64_t)fs_writing_size(w));
    if (is_run) {
        reply_written(c);
    } else {
        fs_call_wait(c, &w->waiters, published);
    }
}

void fs_write_pages(fuse_req_t req, fuse_ino_t id, struct fs_handle *h,
                    struct bytes data, off_t offset)
{
    /* Preserve the record of the thread's last LOOKUP. That LOOKUP may have
     * caused this write-back, and its system call is still running. */
    struct fs_last_lookup *last =
        &h->fs->looked[fs_asker_of(req).thread % FS_LOOKS_MAX];
    const struct fs_last_lookup saved = *last;
    struct fs_call *c = begin(req, id, h, data.size, offset);
    *last = saved;
    /* The request has no credentials, so the opener counts as the writer. */
    c->who = h->opener;
    c->who.thread = h->users[0];
    c->fallback = refuse;
    buf_clear(&c->data);
    buf_append(&c->data, data);
    write_step(c);
}
