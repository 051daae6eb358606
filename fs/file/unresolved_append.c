/* See unresolved_append.h. */

#include "fs/file/unresolved_append.h"

#include "fs/core/access/users.h"
#include "fs/core/serialize.h"
#include "fs/file/publish_private.h"

void fs_append_remember(struct fs_writing *w)
{
    const struct fs_request *r = &w->publication.request;
    const enum status st = r->call.status;
    if (!w->draft.appended || w->unresolved.kind != FS_UNRESOLVED_NONE) {
        return;
    }
    if (!r->has_edit && (st == ST_TIMEOUT || st == ST_CANCELED)) {
        w->unresolved = (struct fs_unresolved){
            .kind = FS_UNRESOLVED_BY_VALUE,
            .bytes = payload_copy_of(fs_publish_value(w)),
            .before = w->before};
    }
    /* An edit that sets the size gives the same value if it is repeated. */
    if (r->has_edit && kv_outcome_is_unknown(st) && r->txn.id.writer != 0 &&
        !w->draft.cut) {
        w->unresolved = (struct fs_unresolved){
            .kind = r->txn.is_committed ? FS_UNRESOLVED_COMMITTED
                                        : FS_UNRESOLVED_BY_ID,
            .bytes = payload_copy_of(fs_draft_appended(&w->draft)),
            .id = r->txn.id};
    }
}

void fs_append_forget(struct fs_writing *w)
{
    payload_drop(w->unresolved.bytes);
    w->unresolved = (struct fs_unresolved){.kind = FS_UNRESOLVED_NONE};
}

bool fs_append_delays(struct fs_call *c, struct fs_writing *w, uint64_t size,
                      fs_step *next)
{
    if (w == NULL || w->unresolved.kind == FS_UNRESOLVED_NONE ||
        !w->draft.appended || w->draft.cut || !fs_node_exists(w->node) ||
        size <= fs_writing_offset(w) + w->draft.tail_from) {
        return false;
    }
    fs_call_locks(c, c->node);
    fs_publish_or_fail(c, w, next);
    return true;
}

/* --- by write ID --- */

/* Removes the bytes that the attempt has appended from the draft. */
static void drop_appended(struct fs_writing *w)
{
    struct fs_draft *d = &w->draft;
    const struct bytes sent = payload_bytes(w->unresolved.bytes);
    const struct bytes tail = d->cut ? BYTES_NONE : fs_draft_appended(d);
    size_t size = 0;
    while (size < tail.size && size < sent.size &&
           tail.data[size] == sent.data[size]) {
        size++;
    }
    if (size > 0) {
        memmove(d->content.data + d->tail_from, tail.data + size,
                tail.size - size);
        buf_resize(&d->content, d->content.size - size);
    }
    fs_append_forget(w);
}

bool fs_append_build_query(struct fs_writing *w)
{
    struct fs_publication *p = &w->publication;
    if (w->unresolved.kind == FS_UNRESOLVED_COMMITTED) {
        drop_appended(w);
    }
    if (w->unresolved.kind != FS_UNRESOLVED_BY_ID) {
        return false;
    }
    /* The query takes the path of a write, but needs no space. */
    const struct kv_keys key = {.key = buf_bytes(&p->key)};
    p->compares[0] = (struct kv_compare){
        .keys = key, .target = KV_COMPARE_CREATE, .number = -1};
    p->success[0] = (struct kv_op){.type = KV_OP_DELETE_RANGE,
                                   .delete_range = {.keys = key}};
    struct kv_txn *txn = &p->request.txn;
    fs_request_prepare(&p->request, FS_REQUEST_TXN);
    txn->call.caller = fs_users_caller(w->fs, w->uid, &p->request.caller);
    txn->spec = (struct kv_txn_spec){.compares = p->compares,
                                     .compares_count = 1,
                                     .success = p->success,
                                     .success_count = 1};
    txn->is_probe = true;
    txn->id = w->unresolved.id;
    txn->id.oldest = 0;
    return true;
}

enum status fs_append_resolve(struct fs_writing *w, enum status st)
{
    switch (st) {
    case ST_EXISTS:
        drop_appended(w);
        return ST_OK;
    case ST_NOT_FOUND:
        fs_append_forget(w);
        return ST_OK;
    case ST_COMPACTED: /* it may be lost, and the writer is told so */
        drop_appended(w);
        return ST_IO;
    case ST_OK: /* a proxy has dropped the ID */
        return ST_TIMEOUT;
    default:
        return st;
    }
}

/* --- by value --- */

/* Returns how many bytes of the buffer's value the attempt has brought into
 * `stored`, whatever others have appended since. */
static size_t applied_size(const struct fs_writing *w, struct bytes stored)
{
    const struct fs_unresolved *u = &w->unresolved;
    const struct bytes own = fs_publish_value(w),
                       sent = payload_bytes(u->bytes);
    if (u->kind != FS_UNRESOLVED_BY_VALUE ||
        !fs_starts_with(stored, &u->before, sent) ||
        !fs_starts_with(stored, &w->before, BYTES_NONE)) {
        return 0;
    }
    struct bytes applied = bytes_after(stored, (size_t)w->before.size);
    if (!bytes_starts_with(own, applied)) {
        applied.size = (size_t)(u->before.size - w->before.size) + sent.size;
    }
    return bytes_starts_with(own, applied) ? applied.size : 0;
}

size_t fs_append_resolve_by_value(struct fs_writing *w,
                                  const struct kv_item *item)
{
    const size_t size = applied_size(w, item->value);
    if (size == 0) {
        return 0;
    }
    scoped_buf rest = {0};
    buf_append(&rest, bytes_after(fs_publish_value(w), size));
    fs_draft_fini(&w->draft);
    fs_draft_begin(&w->draft, BYTES_NONE);
    fs_draft_append(&w->draft, buf_bytes(&rest));
    fs_writing_fill(w, item);
    w->rebased = false;
    fs_append_forget(w);
    return size;
}

/* --- handover --- */

/* The handover's format has only `bytes` and `before`. With this size, `bytes`
 * begins with a byte that is 1 for a committed attempt, and with the ID. */
#define SIZE_OF_ID UINT64_MAX

static void carry_fields(struct fs_carry *c, struct fs_unresolved *u)
{
    CARRY(c, u->bytes);
    CARRY(c, u->before.size);
    CARRY(c, u->before.sum);
}

static void save_with_id(struct fs_carry *c, const struct fs_unresolved *u)
{
    scoped_buf bytes = {0};
    write_u8(&bytes, u->kind == FS_UNRESOLVED_COMMITTED);
    kv_write_id_write(&u->id, &bytes);
    buf_append(&bytes, payload_bytes(u->bytes));
    struct fs_unresolved encoded = {.bytes = payload_copy_of(buf_bytes(&bytes)),
                                    .before = {.size = SIZE_OF_ID}};
    carry_fields(c, &encoded);
    payload_drop(encoded.bytes);
}

static void load(struct fs_carry *c, struct fs_unresolved *u)
{
    carry_fields(c, u);
    struct payload *encoded = u->bytes;
    u->kind = encoded != NULL ? FS_UNRESOLVED_BY_VALUE : FS_UNRESOLVED_NONE;
    if (encoded != NULL && u->before.size == SIZE_OF_ID) {
        struct reader r = reader_of(payload_bytes(encoded));
        u->kind =
            read_u8(&r) != 0 ? FS_UNRESOLVED_COMMITTED : FS_UNRESOLVED_BY_ID;
        u->id = kv_write_id_read(&r);
        u->bytes = payload_copy_of(r.left);
        payload_drop(encoded);
    }
}

void fs_unresolved_carry(struct fs_carry *c, struct fs_unresolved *u)
{
    if (c->loads) {
        load(c, u);
    } else if (u->id.writer != 0) {
        save_with_id(c, u);
    } else {
        carry_fields(c, u);
    }
}
