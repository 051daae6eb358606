/* Shows a successful publication to the file's handles and watchers. */

#include <fcntl.h>

#include "fs/file/close_notice.h"
#include "fs/file/handle_index.h"
#include "fs/file/inode_private.h"
#include "fs/file/lease_inherit.h"
#include "fs/file/pages.h"
#include "fs/file/publish_private.h"
#include "fs/file/working_copy.h"
#include "fs/notify/replay.h"
#include "fs/notify/watch.h"
#include "lib/kv/xattr_codec.h"

/* What a publication has made of the file. */
struct result {
    struct payload *value;
    struct fs_before whole;
    int64_t revision;
    bool lacks_value, is_large;
    bool is_partial; /* `value` lacks what other writers have changed */
};

static void show_result(struct fs_handle *h, const struct result *r)
{
    const bool goes_without =
        r->lacks_value || (r->is_large && h->access == FS_ACCESS_APPEND);
    payload_drop(h->pinned);
    h->pinned = goes_without ? NULL : payload_hold(r->value);
    h->before = goes_without ? r->whole : (struct fs_before){0};
    h->pinned_revision = r->revision;
    h->pinned_sum = r->whole.sum;
    if (r->is_partial && !goes_without) {
        h->pinned_revision--; /* so that it moves to the real result */
        fs_handle_renew(h);
    }
    fs_handle_touch(h);
}

/* Every writer of the mount sees the result, as on a local disk. One that is in
 * the middle of reading a value that was replaced finishes it first. */
static void show_to_writers(const struct fs_writing *w, uint32_t mode,
                            const struct result *r)
{
    for (const struct fs_index_entry *e =
             fs_index_first(w->node, FS_BY_MODE, mode);
         e != NULL; e = fs_index_next(e)) {
        struct fs_handle *h = e->handle;
        if (h->writing == NULL &&
            !fs_handle_keeps_pass(h, fs_writing_is_private(w))) {
            show_result(h, r);
        } else if (h->writing != NULL && h->writing != w &&
                   !fs_draft_is_rewrite(&h->writing->draft)) {
            fs_handle_renew(h);
        }
    }
}

/* The handles take `value` and pin it, except those that only append to a large
 * file. They no longer need the write buffer. */
static void settle(struct fs_writing *w, struct buf *value, int64_t revision,
                   struct fs_before whole, bool is_large, bool is_partial)
{
    const bool lacks = w->before.size > 0;
    struct payload *all =
        value->size > 0 && !lacks ? payload_take(value) : NULL;
    const struct result result = {all,   whole,    revision,
                                  lacks, is_large, is_partial};
    list_each (at, &w->views) {
        struct fs_handle *h = container_of(at, struct fs_handle, shown);
        show_result(h, &result);
    }
    w->node->file->published = revision;
    show_to_writers(w, O_WRONLY, &result);
    show_to_writers(w, O_RDWR, &result);
    payload_drop(all);
    fs_pages_settle(w, revision);
    w->sources = 0;
}

void fs_result_keep_in_inode(struct fs_writing *w)
{
    struct fs_node *n = w->node;
    struct buf *merged = &w->publication.merged;
    struct buf xattrs = {.size = 0};
    if (fs_writing_takes_bits(w)) {
        n->record.mode = fs_mode_unprivileged(n->record.mode);
    }
    fs_record_give(&n->record, &w->given);
    fs_xattrs_change(n->record.xattrs, buf_bytes(&w->xattrs), &xattrs);
    fs_node_give_xattrs(n, buf_bytes(&xattrs));
    buf_fini(&xattrs);
    struct kv_item last;
    if (fs_writing_is_sparse(w) && fs_node_last_item(n, &last)) {
        fs_writing_fill(w, &last);
    }
    if (!fs_writing_has_only_copy(w)) {
        w->rebased = (n->state == FS_NODE_REWRITTEN || fs_node_is_unnamed(n)) &&
                     w->base_revision != n->mod_revision;
        if (w->rebased) {
            fs_draft_merge(&w->draft, payload_bytes(n->last_value), merged);
        }
        fs_node_rewrite(n, fs_publish_value(w).size);
        fs_node_touch(w->fs, n);
        settle(w, w->rebased ? merged : &w->draft.content, n->mod_revision,
               fs_publish_checksum(w), false, false);
        const struct fs_handle *h =
            container_of(w->views.next, struct fs_handle, shown);
        fs_node_set_last_value(w->fs, n, payload_hold(h->pinned));
    }
}

/* Leaves a notice with each writer whose close this revision does not report.
 * True: a writer has been released, so the kernel's CLOSE_WRITE came before the
 * revision. */
static bool note_closes(struct fs_writing *w)
{
    const struct fs_publication *p = &w->publication;
    const bool closes = (p->events & FS_RAISES_CLOSE_WRITE) != 0;
    bool released = false;
    list_each (at, &w->views) {
        struct fs_handle *h = container_of(at, struct fs_handle, shown);
        if (h->shows != FS_SHOWS_EDITED) {
            continue;
        }
        released |= fs_handle_is_released(h) && fs_handle_raises_close(h);
        if (closes && (p->closer == h || p->closer == NULL)) {
            fs_close_notice_drop(h);
        } else {
            fs_close_notice_prepare(h, w->uid, buf_bytes(&w->author));
        }
    }
    return released;
}

static void renew_handles(struct fs_writing *w)
{
    list_each (at, &w->views) {
        fs_handle_renew(container_of(at, struct fs_handle, shown));
    }
}

void fs_result_overwritten(struct fs_writing *w)
{
    w->publication.events = FS_RAISES_MODIFY; /* so its close gets a notice */
    (void)note_closes(w);
    renew_handles(w);
}

void fs_result_found(struct fs_writing *w)
{
    struct fs_publication *p = &w->publication;
    struct kv_item item;
    /* The attempt that was applied may have preceded the close. */
    p->events = kv_peek(w->fs->kv, fs_node_key(w->node), &item) &&
                        item.mod_revision == w->node->mod_revision
                    ? fs_write_events(fs_raises_of(&item))
                    : FS_RAISES_MODIFY;
    const bool released = note_closes(w);
    renew_handles(w);
    fs_feed_published(w->fs, w->node, p->cause, released);
}

/* Whether the store has applied an edit to a later value than the buffer's. */
static bool met_other_writes(const struct fs_writing *w,
                             const struct kv_item *item)
{
    const struct fs_publication *p = &w->publication;
    return p->request.has_edit && w->node->local == NULL &&
           !fs_draft_replaces(&w->draft) &&
           (item->version != p->next_version ||
            item->value_size !=
                fs_writing_offset(w) + fs_publish_value(w).size);
}

void fs_result_show(struct fs_writing *w, const struct kv_item *item)
{
    struct fs *fs = w->fs;
    struct fs_publication *p = &w->publication;
    settle(w, w->rebased ? &p->merged : &w->draft.content, item->mod_revision,
           (struct fs_before){item->value_size, item->value_sum},
           fs_value_is_large(fs, item->value_size), met_other_writes(w, item));
    /* A replacement leaves no earlier change for a late save to overwrite. */
    list_each (at, &w->node->file->buffers) {
        struct fs_retries *r =
            &container_of(at, struct fs_writing, link)->publication.retries;
        r->version =
            fs_draft_replaces(&w->draft) ? item->version : r->version + 1;
    }
    if (fs_draft_replaces(&w->draft) && w->author_thread == 0) {
        w->node->file->rewritten = ++fs->uses;
    }
    if (w->replaced_at > w->node->file->rewrite_began) {
        w->node->file->rewrite_began = w->replaced_at;
        if (w->publication.cause == FS_PUBLISH_SYNC) {
            w->node->file->synced_began = w->replaced_at;
        }
    }
}

void fs_result_committed(struct fs_writing *w, const struct kv_item *item)
{
    struct fs *fs = w->fs;
    const struct fs_publication *p = &w->publication;
    fs_result_show(w, item);
    fs_inheritance_end(w->node->file->inherited);
    if (p->clears_setid) { /* the kernel does not know */
        fs_replay_add(fs, fs_op_on(fs, FS_OP_ATTRIB, w->node));
    }
    const bool released = note_closes(w);
    if ((p->events & FS_RAISES_MODIFY) != 0) {
        fs_feed_published(fs, w->node, p->cause, released);
    }
}
