/* See admission.h. */

#include "fs/ops/admission.h"

#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "fs/core/access/users.h"
#include "fs/core/local.h"
#include "fs/core/quorum.h"
#include "fs/core/target.h"
#include "fs/file/handle.h"
#include "fs/file/memory.h"
#include "fs/file/orphans.h"
#include "fs/ops/quota.h"

/* What the store charges for a put besides its key and value. */
#define PUT_BYTES    256
#define RECORD_BYTES 128
/* How often a probe is repeated while the member measures its history. */
#define RETRIES_MAX 50

/* --- probes --- */

/* The largest value that a probe can carry. */
static uint64_t carried_max(const struct fs *fs)
{
    return fs_status(fs).request_bytes_max / 2;
}

static bool has_sized_probes(const struct fs *fs)
{
    return fs->kv->ops->encode_forecast != NULL ||
           kv_forecast(fs->kv, BYTES_NONE).is_known;
}

/* Probes c->target.key. An older store learns the size from a value of zeros.
 */
static void probe(struct fs_call *c, uint64_t size, fs_step *next)
{
    const struct kv_keys key = {.key = buf_bytes(&c->target.key)};
    struct kv_op op = {.type = KV_OP_PUT, .put.key = key.key};
    (void)fs_call_txn(c);
    c->txn.is_probe = true;
    if (has_sized_probes(c->fs)) {
        c->txn.probe_bytes = size + key.key.size + RECORD_BYTES;
    } else {
        size = size < carried_max(c->fs) ? size : carried_max(c->fs);
        fs_call_keep(c, xcalloc(1, size + RECORD_BYTES), free);
        op.put.value = (struct bytes){c->kept, size + RECORD_BYTES};
    }
    fs_call_if(c, key, KV_COMPARE_CREATE, KV_COMPARE_EQUAL, -1);
    fs_call_then(c, op);
    fs_call_ask(c, next);
}

void fs_probe_buffer(struct fs_call *c, fs_step *next)
{
    const uint64_t size = fs_handle_size(c->handle), max = carried_max(c->fs);
    (void)fs_call_key(c, c->handle->node);
    probe(c, size < max ? size : max, next);
}

bool fs_room_is_doubtful(const struct fs *fs, uint64_t size)
{
    const struct kv_status status = fs_status(fs);
    return size > carried_max(fs) && status.quota_bytes != 0 &&
           status.used_bytes + size + size / 8 > status.quota_bytes;
}

/* --- the steps that opens and edits share --- */

static bool refuse(struct fs_call *c, enum status why)
{
    if (c->admission.is_write && c->handle->writing != NULL) {
        fs_writing_refuse(c->handle->writing, c->admission.offset, why);
    }
    fs_reply_status(c, why);
    return false;
}

static void pass(struct fs_call *c, enum fs_admitted step)
{
    c->admission.passed = step;
    fs_call_continue(c);
}

static bool exceeds_store(const struct kv_status *s, struct bytes key,
                          uint64_t size)
{
    return s->quota_bytes != 0 &&
           s->used_bytes + key.size + size + PUT_BYTES + RECORD_BYTES >
               s->quota_bytes;
}

static bool may_be_full(const struct kv_status *s, const struct kv_forecast *f)
{
    return s->no_space || s->disk_full || s->history.disk == KV_DISK_SHORT ||
           f->may_be_full;
}

/* A member knows that without a probe. */
static bool is_full(const struct kv_status *s)
{
    return s->no_space && !s->history.ends_alarm;
}

static void probed(struct fs_call *c)
{
    const enum status st = fs_call_status(c);
    if (st == ST_TOO_MANY && c->admission.retries++ < RETRIES_MAX) {
        fs_request_retry_in(&c->request, FS_ELECTION_LOOK_NS);
    } else if (st == ST_OK || st == ST_TOO_MANY) {
        /* For so large a value the member only estimates, so it need not be
         * asked again for each small write. */
        const uint64_t size = c->txn.probe_bytes;
        if (c->handle != NULL && c->handle->writing != NULL &&
            size > fs_status(c->fs).quota_bytes / 4) {
            c->handle->writing->admitted = size + size / 64;
        }
        pass(c, FS_ADMITTED_ALL);
    } else {
        (void)refuse(c, st);
    }
}

static void ask_quota(struct fs_call *c, bool serializable);

static void quota_received(struct fs_call *c)
{
    c->inner = false;
    c->fallback = NULL;
    if (c->handle != NULL) {
        c->handle->quota_size = fs_quota_size_max(c);
    }
    if (fs_quota_allows(c, c->admission.end)) {
        pass(c, FS_ADMITTED_QUOTA);
    } else if (c->range.spec.serializable) {
        ask_quota(c, false); /* this member may not know that space was freed */
    } else {
        (void)refuse(c, ST_QUOTA);
    }
}

static bool quota_timed_out(struct fs_call *c)
{
    quota_received(c);
    return true;
}

static void ask_quota(struct fs_call *c, bool serializable)
{
    fs_quota_request(c, c->handle != NULL ? c->handle->node : NULL);
    c->range.spec.serializable = serializable;
    c->fallback = quota_timed_out;
    fs_call_ask(c, quota_received);
}

/* --- opens --- */

static void right_probed(struct fs_call *c)
{
    fs_call_status(c) == ST_NO_SPACE ? pass(c, FS_ADMITTED_ALL) : probed(c);
}

bool fs_admits_open(struct fs_call *c, const struct kv_item *item,
                    fs_step *again)
{
    struct fs *fs = c->fs;
    const struct kv_keys key = {.key = buf_bytes(&c->target.key)};
    if (c->admission.passed == FS_ADMITTED_ALL ||
        (item != NULL ? item->mod_revision >= FS_LOCAL_REVISION_MIN
                      : fs_local_takes(fs, key.key, 0))) {
        return true;
    }
    const struct kv_status s = fs_status(fs);
    const struct kv_forecast f = kv_forecast(fs->kv, key.key);
    /* Such an open is saved even if nothing is written. */
    const bool needs_space =
        item == NULL || ((c->flags & O_TRUNC) != 0 && item->value_size > 0);
    if (needs_space && is_full(&s)) {
        return refuse(c, ST_NO_SPACE);
    }
    if (item == NULL && c->admission.passed < FS_ADMITTED_QUOTA &&
        (fs_is_remote(fs) ? f.is_known && f.quota_left < key.key.size
                          : s.quotas == KV_QUOTAS_SOME)) {
        fs_call_set_continuation(c, again);
        ask_quota(c, true);
        return false;
    }
    /* A publication compares the key, so it needs the right to read too. */
    if (f.may_be_denied || !fs_users_may(&c->who, AUTH_READ, &key) ||
        (needs_space &&
         (may_be_full(&s, &f) || exceeds_store(&s, key.key, 0)))) {
        fs_call_set_continuation(c, again);
        probe(c, 0, needs_space ? probed : right_probed);
        return false;
    }
    return true;
}

/* --- edits --- */

static uint64_t size_after(const struct fs_call *c)
{
    const uint64_t size = fs_handle_size(c->handle);
    return c->admission.end > size ? c->admission.end : size;
}

static uint64_t size_before(const struct fs_handle *h)
{
    return h->writing != NULL ? h->writing->had : fs_handle_size(h);
}

static bool doubts_quota(const struct fs_call *c, const struct kv_status *s,
                         const struct kv_forecast *f)
{
    const struct fs_handle *h = c->handle;
    const uint64_t end = c->admission.end, had = size_before(h);
    const uint64_t growth =
        (end > had ? end - had : 0) +
        (h->node->state == FS_NODE_NEW ? fs_node_key(h->node).size : 0);
    const bool was_allowed = end <= h->quota_size;
    if (f->is_known ? growth > f->quota_left
                    : !fs_is_remote(c->fs) && s->quotas == KV_QUOTAS_SOME) {
        return !was_allowed || h->writing == NULL;
    }
    /* A serializable open does not renew the forecast. */
    return s->quotas == KV_QUOTAS_SOME && !was_allowed &&
           (!f->is_known || c->fs->options.consistency == FS_SERIALIZABLE);
}

/* Returns the number of bytes that the store must take for the edited file. It
 * keeps the unchanged parts of a large value. */
static uint64_t space_needed(const struct fs_call *c)
{
    const struct fs_writing *w = c->handle->writing;
    const uint64_t size = size_after(c), had = size_before(c->handle);
    const uint64_t growth = size > had ? size - had : 0;
    if (!fs_value_is_large(c->fs, had)) {
        return size;
    }
    if (w != NULL && fs_draft_is_rewrite(&w->draft)) {
        return w->likeness == FS_LIKENESS_SIMILAR ? growth : size;
    }
    uint64_t edited = c->admission.end - c->admission.offset;
    for (size_t i = 0; w != NULL && i < w->draft.spans_count; i++) {
        edited += w->draft.spans[i].to - w->draft.spans[i].from;
    }
    edited = edited < size ? edited : size;
    return edited > growth ? edited : growth;
}

static void old_value_received(struct fs_call *c)
{
    struct fs_writing *w = c->handle->writing;
    const struct kv_item *old =
        fs_call_status(c) == ST_OK ? fs_first(&c->range.result) : NULL;
    if (w != NULL) {
        const struct bytes start = buf_bytes(&w->draft.content);
        struct kv_patch patch = {.kept = 0};
        w->likeness = old != NULL && kv_patch_find(old->value, start, &patch) &&
                              patch.kept >= start.size / 2
                          ? FS_LIKENESS_SIMILAR
                          : FS_LIKENESS_DIFFERENT;
        kv_patch_fini(&patch);
    }
    fs_call_continue(c);
}

/* Decides about an edit after which a whole copy of the file may not fit. */
static bool admits_space(struct fs_call *c, const struct kv_status *s,
                         bool must_ask, fs_step *again)
{
    const struct fs_writing *w = c->handle->writing;
    const uint64_t needs = space_needed(c);
    const struct bytes key = fs_call_key(c, c->handle->node).key;
    const bool exceeds = exceeds_store(s, key, needs);
    if (!must_ask && (!exceeds || (w != NULL && needs < w->admitted))) {
        return true;
    }
    if (exceeds && w != NULL && w->likeness == FS_LIKENESS_UNKNOWN &&
        fs_draft_is_rewrite(&w->draft) && fs_value_is_large(c->fs, w->had) &&
        w->draft.content.size > 0) {
        fs_call_read(c, w->node)->serializable = true;
        fs_call_set_continuation(c, again);
        fs_call_ask(c, old_value_received);
        return false;
    }
    if (exceeds && (s->history.budget ? needs >= s->quota_bytes
                                      : !has_sized_probes(c->fs) &&
                                            needs > carried_max(c->fs))) {
        return refuse(c, ST_NO_SPACE);
    }
    fs_call_set_continuation(c, again);
    probe(c, needs, probed);
    return false;
}

/* A serializable remote mount's figures can be seconds old. One round trip
 * renews them when a file's growth stops being small. */
static bool renews_forecast(const struct fs_call *c,
                            const struct kv_forecast *f)
{
    const struct fs_handle *h = c->handle;
    const bool rewrites =
        h->writing != NULL && fs_draft_is_rewrite(&h->writing->draft);
    const uint64_t small =
        (rewrites ? 0 : size_before(h)) + (uint64_t)FS_WRITE_MAX;
    return f->is_known && c->fs->options.consistency == FS_SERIALIZABLE &&
           fs_handle_size(h) <= small && c->admission.end > small;
}

/* Small disks limit the store below its quota. A forecast gives their space as
 * that of the empty prefix. */
static bool may_exceed_disks(const struct fs_call *c, const struct kv_status *s)
{
    struct kv *kv = c->fs->kv;
    struct kv_forecast f = kv_forecast(kv, BYTES_NONE);
    if (kv->ops->encode_forecast != NULL && s->history.disk != KV_DISK_AMPLE) {
        struct buf encoded = {0};
        kv->ops->encode_forecast(kv, &(struct kv_caller){.user = BYTES_NONE},
                                 &encoded);
        f = kv_forecast_read(buf_bytes(&encoded), BYTES_NONE);
        buf_fini(&encoded);
    }
    return f.is_known && fs_node_key(c->handle->node).size + space_needed(c) +
                                 PUT_BYTES + RECORD_BYTES >
                             f.quota_left;
}

/* Checks the limits that the mount itself knows. */
static enum status check_limits(const struct fs_handle *h, uint64_t offset,
                                uint64_t size)
{
    if (!fs_is_writable(h->fs)) {
        return ST_NO_LEADER; /* for longer than an election takes */
    }
    const uint64_t max = fs_value_size_max(h->fs, fs_node_key(h->node));
    if (size > max || offset > max - size) {
        return ST_TOO_LARGE;
    }
    return fs_orphan_fits(h->fs, h->node, offset + size) &&
                   fs_memory_take_edit(h, offset + size)
               ? ST_OK
               : ST_NO_SPACE;
}

bool fs_admits_growth(struct fs_call *c, uint64_t offset, uint64_t size,
                      fs_step *again)
{
    const struct fs_handle *h = c->handle;
    const struct fs_node *n = h->node;
    const enum status st = check_limits(h, offset, size);
    c->admission.offset = offset;
    c->admission.end = offset + size;
    if (st != ST_OK) {
        return refuse(c, st);
    }
    if (c->admission.passed == FS_ADMITTED_ALL || fs_node_is_gone(n) ||
        (n->state != FS_NODE_STORED &&
         fs_local_takes(c->fs, fs_node_key(n), size_after(c)))) {
        return true;
    }
    fs_call_use_name(c, h->name_id);
    const struct kv_status s = fs_status(c->fs);
    const struct kv_forecast f = kv_forecast(c->fs->kv, fs_node_key(n));
    if (is_full(&s)) {
        return refuse(c, ST_NO_SPACE);
    }
    if (c->admission.passed < FS_ADMITTED_QUOTA && s.writable &&
        doubts_quota(c, &s, &f)) {
        fs_call_set_continuation(c, again);
        ask_quota(c, true);
        return false;
    }
    /* The right may have been revoked since the open. */
    const bool must_ask =
        may_be_full(&s, &f) || may_exceed_disks(c, &s) ||
        renews_forecast(c, &f) ||
        (h->writing == NULL && ((f.is_known && f.may_be_denied) ||
                                !fs_users_may_use(n, &c->who, W_OK)));
    return (!must_ask && !exceeds_store(&s, fs_node_key(n), size_after(c))) ||
           admits_space(c, &s, must_ask, again);
}

bool fs_admits_write(struct fs_call *c, uint64_t offset, uint64_t size,
                     fs_step *again)
{
    c->admission.is_write = true;
    return fs_admits_growth(c, offset, size, again);
}
