/* See edit.h. */

#include "store/mvcc/edit.h"

#include "lib/base/hash/crc32c.h"
#include "lib/kv/edit.h"
#include "store/large/chunks.h"

struct resolution {
    struct store *s;
    struct arena *arena;
    struct kv_put put;
    struct kv_edit edit;
    struct version old;
    struct kv_patch patch;
    struct buf scratch;
    enum status outcome;
    struct fault *reterr;
};

static bool is_staged(const struct kv_put *put)
{
    return put->splice != NULL && put->splice->staged != 0;
}

static void use_splice(struct resolution *r)
{
    struct store_splice *splice = arena_new(r->arena, 1, sizeof *splice);
    if (is_staged(&r->put)) {
        *splice = *r->put.splice;
    } else {
        r->put.value = arena_copy(r->arena, buf_bytes(&r->patch.fresh));
    }
    splice->base = r->patch.kept > 0 ? r->old.mod_revision : 0;
    splice->head = r->patch.kept;
    splice->ranges = arena_copy(r->arena, buf_bytes(&r->patch.ranges));
    splice->sets_times_sum = true;
    r->put.splice = splice;
}

static enum status use_whole_value(struct resolution *r)
{
    const enum status st =
        r->patch.kept > 0
            ? value_whole(r->s, r->arena, r->put.key, &r->old, r->reterr)
            : ST_OK;
    if (st == ST_OK) {
        kv_patch_apply(buf_bytes(&r->patch.ranges), r->old.value,
                       buf_bytes(&r->patch.fresh), &r->scratch);
        r->put.value = arena_copy(r->arena, buf_bytes(&r->scratch));
        r->put.splice = NULL;
    }
    return st;
}

static enum status resolve_value(struct resolution *r)
{
    const uint64_t old_size = r->old.value_size;
    const struct bytes fresh =
        is_staged(&r->put)
            ? (struct bytes){NULL, (size_t)put_value_size(&r->put)}
            : r->put.value;
    r->outcome = kv_edit_patch(&r->edit, old_size, fresh, &r->patch);
    if (r->outcome != ST_OK) {
        return ST_OK;
    }
    const uint64_t kept = r->patch.kept;
    const bool appends =
        kept == old_size && kept + r->patch.fresh.size >= APPENDED_SIZE_MIN;
    if (is_staged(&r->put) ||
        (kept > 0 && (appends || old_size >= STORE_LARGE_MIN))) {
        use_splice(r);
        return ST_OK;
    }
    return use_whole_value(r);
}

static enum status resolve_put(struct resolution *r)
{
    struct kv_put *put = &r->put;
    struct kv_item item;
    bool found = false;
    enum status st = find_live(r->s, put->key, r->s->state.numbers.revision,
                               &found, &r->old, r->reterr);
    if (st != ST_OK || !found || !kv_edit_read(put->edit, &r->edit)) {
        r->outcome = KV_EDIT_REFUSED;
        return st;
    }
    st = item_of_version(r->s, r->arena, put->key, &r->old,
                         (struct item_shape){.keys_only = true}, &item,
                         r->reterr);
    if (st == ST_OK && !put->ignore_value) {
        st = resolve_value(r);
    }
    if (st != ST_OK || r->outcome != ST_OK) {
        return st;
    }
    const uint32_t sum = put->ignore_value || put->splice != NULL
                             ? item.value_sum
                             : crc32c(0, put->value);
    buf_clear(&r->scratch);
    if (!kv_edit_attrs(&r->edit, &item, sum, &r->scratch)) {
        r->outcome = KV_EDIT_REFUSED;
    }
    put->edit = BYTES_NONE;
    put->set_attrs = true;
    put->attrs = arena_copy(r->arena, buf_bytes(&r->scratch));
    return ST_OK;
}

static bool leads_to(const struct path *path, const struct kv_put *put)
{
    while (path->ops_count > 0 && path->ops[0].type == KV_OP_TXN) {
        path = path->inner;
    }
    return path->ops_count > 0 && &path->ops[0].put == put;
}

/* Returns a copy of the transaction with r->put, and updates the path. */
static const struct kv_txn_spec *with_put(const struct resolution *r,
                                          const struct kv_txn_spec *txn,
                                          struct path *path)
{
    struct kv_txn_spec *copy = arena_new(r->arena, 1, sizeof *copy);
    struct kv_op *ops = arena_new(r->arena, path->ops_count, sizeof *ops);
    memcpy(ops, path->ops, path->ops_count * sizeof *ops);
    *copy = *txn;
    path->ops = ops;
    if (path->succeeded) {
        copy->success = ops;
        ops[0].put = r->put;
    } else {
        struct path *inner = arena_new(r->arena, 1, sizeof *inner);
        *inner = path->inner[0];
        path->inner = inner;
        copy->failure = ops;
        ops[0].txn = with_put(r, ops[0].txn, inner);
    }
    return copy;
}

enum status edit_resolve(struct store *s, struct arena *arena,
                         const struct kv_txn_spec **txn, struct path *path,
                         enum status *ret_outcome, struct fault *reterr)
{
    const struct kv_put *put = kv_txn_edit(*txn);
    if (put == NULL || !leads_to(path, put)) {
        return ST_OK;
    }
    struct resolution r = {
        .s = s, .arena = arena, .put = *put, .reterr = reterr};
    const enum status st = resolve_put(&r);
    if (st == ST_OK && r.outcome == ST_OK) {
        *txn = with_put(&r, *txn, path);
    } else if (st == ST_OK && is_staged(put)) {
        staged_remove(s, put->splice->member, put->splice->staged);
    }
    *ret_outcome = r.outcome;
    kv_patch_fini(&r.patch);
    buf_fini(&r.scratch);
    return st;
}
