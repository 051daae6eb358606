/* Encodes a write buffer as an edit (lib/kv/edit.h), which other writers of the
 * file cannot make fail. */

#include "fs/core/edit.h"
#include "fs/file/publish_private.h"

/* Describes the draft's changes of the value in *e. Returns the new bytes. The
 * publication's patch serves as storage. */
static struct bytes describe(struct fs_writing *w, struct kv_edit *e)
{
    const struct fs_draft *d = &w->draft;
    struct kv_patch *storage = &w->publication.patch;
    kv_patch_fini(storage);
    e->flags |= d->cut ? KV_EDIT_TRUNCATES : 0;
    if (d->cut && d->kept == 0) {
        return buf_bytes(&d->content);
    }
    e->kept = d->cut ? d->kept : 0;
    e->size_min =
        d->cut ? d->content.size - fs_draft_appended(d).size : d->size_min;
    if (d->spans_count == 0) {
        return fs_draft_appended(d);
    }
    for (size_t i = 0; i < d->spans_count; i++) {
        const struct fs_draft_span *s = &d->spans[i];
        write_varint(&storage->ranges, s->from - (i > 0 ? s[-1].to : 0));
        write_varint(&storage->ranges, s->to - s->from);
        buf_append(&storage->fresh, (struct bytes){d->content.data + s->from,
                                                   (size_t)(s->to - s->from)});
    }
    buf_append(&storage->fresh, fs_draft_appended(d));
    e->spans = buf_bytes(&storage->ranges);
    return buf_bytes(&storage->fresh);
}

/* Whether the store would take the edit, as far as the mount knows the file. */
static bool is_within_limits(const struct fs_writing *w, struct bytes encoded,
                             struct bytes fresh)
{
    struct kv_edit e;
    struct kv_patch patch = {0};
    if (fs_value_is_large(w->fs, fresh.size)) {
        fresh.data = NULL; /* it may be uploaded in chunks */
    }
    const bool is = kv_edit_read(encoded, &e) &&
                    kv_edit_patch(&e, w->node->size, fresh, &patch) == ST_OK;
    kv_patch_fini(&patch);
    return is;
}

bool fs_publish_as_edit(struct fs_writing *w, struct kv_put *ret)
{
    struct fs_publication *p = &w->publication;
    const struct fs_node *n = w->node;
    struct kv_edit e = fs_edit_of(n, 0);
    e.flags = fs_writing_takes_bits(w) ? KV_EDIT_CLEARS_SETID : 0;
    e.size_max = fs_value_size_max(w->fs, fs_node_key(n));
    e.change = w->given;
    e.change.xattrs = buf_bytes(&w->xattrs);
    if (p->events != fs_write_events(0)) {
        e.change.raises |= FS_RAISES_NOTHING | p->events;
    }
    const struct bytes fresh = describe(w, &e);
    struct buf encoded = {0};
    kv_edit_write(&e, &encoded);
    if (!is_within_limits(w, buf_bytes(&encoded), fresh)) {
        buf_fini(&encoded);
        return false;
    }
    buf_fini(&p->attrs);
    p->attrs = encoded;
    p->next_version = w->base_revision == n->mod_revision ? n->version + 1 : 0;
    ret->value = fresh;
    ret->edit = buf_bytes(&p->attrs);
    return true;
}
