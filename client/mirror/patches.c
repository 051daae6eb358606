/* Uses the mirror's cached values to send only what a write changes, and to
 * keep them current after such a write. */

#include "client/mirror/requests.h"

#include "client/message.h"
#include "lib/base/hash/crc32c.h"
#include "lib/kv/edit.h"
#include "lib/kv/patch.h"

static bool compares_revision(const struct kv_txn_spec *spec,
                              const struct mirror_entry *e)
{
    for (size_t i = 0; i < spec->compares_count; i++) {
        const struct kv_compare *c = &spec->compares[i];
        if (keys_single(&c->keys) && bytes_equal(c->keys.key, e->node.key) &&
            c->target == KV_COMPARE_MOD && c->result == KV_COMPARE_EQUAL &&
            c->number == e->mod_revision) {
            return true;
        }
    }
    return false;
}

bool mirror_lacks_support(const struct mirror *m,
                          const struct kv_txn_spec *spec)
{
    const struct kv_put *put = message_txn_append(spec);
    struct kv_status status = {.patches = true};
    if (put != NULL && put->ranges.size > 0) {
        kv_status(m->remote, &status);
    }
    return (put != NULL || kv_txn_edit(spec) != NULL) &&
           (!mirror_is_native(m) || !status.patches);
}

struct kv_txn_spec mirror_shorten(struct mirror_request *req)
{
    struct mirror *m = req->mirror;
    struct kv_txn_spec spec = req->plan.sent;
    if (!mirror_is_native(m) || !txn_of(req)->large ||
        spec.success_count == 0 || spec.success[0].type != KV_OP_PUT) {
        return spec;
    }
    const struct kv_put *put = &spec.success[0].put;
    const struct mirror_entry *e = mirror_find(&m->keys, put->key);
    struct kv_status status;
    struct kv_patch patch = {0};
    kv_status(m->remote, &status);
    if (!status.patches || put->behind != 0 || put->edit.size > 0 ||
        put->value.size < status.behind_min || e == NULL ||
        !compares_revision(&spec, e) || !mirror_has_value(e) ||
        !kv_patch_find(payload_bytes(e->value), put->value, &patch)) {
        return spec;
    }
    struct kv_op *ops = arena_new(&req->arena, spec.success_count, sizeof *ops);
    memcpy(ops, spec.success, spec.success_count * sizeof *ops);
    ops[0].put.value = arena_copy(&req->arena, buf_bytes(&patch.fresh));
    ops[0].put.ranges = arena_copy(&req->arena, buf_bytes(&patch.ranges));
    ops[0].put.behind = e->mod_revision;
    ops[0].put.behind_size = patch.kept;
    spec.success = ops;
    kv_patch_fini(&patch);
    return spec;
}

struct payload *mirror_edited_value(const struct mirror_request *req,
                                    const struct kv_item *item)
{
    const struct kv_put *put =
        req->call != NULL ? kv_txn_edit(&req->plan.sent) : NULL;
    if (put == NULL || put->ignore_value || !bytes_equal(put->key, item->key)) {
        return NULL;
    }
    const struct mirror_entry *e = mirror_find(&req->mirror->keys, item->key);
    struct kv_edit edit;
    struct kv_patch patch = {0};
    scoped_buf value = {0};
    /* A large value is not copied for each append: a read fetches the rest. */
    if (e != NULL && mirror_has_value(e) && kv_edit_read(put->edit, &edit) &&
        kv_edit_patch(&edit, e->size, put->value, &patch) == ST_OK &&
        (patch.kept < e->size || e->size <= MIRROR_REUSED_BYTES_MAX)) {
        kv_patch_apply(buf_bytes(&patch.ranges), payload_bytes(e->value),
                       buf_bytes(&patch.fresh), &value);
    }
    struct payload *result =
        value.size > 0 && value.size == item->value_size &&
                crc32c(0, buf_bytes(&value)) == item->value_sum
            ? payload_take(&value)
            : NULL;
    kv_patch_fini(&patch);
    return result;
}

void mirror_keep_patched(struct mirror_keys *k, struct mirror_entry *e,
                         const struct kv_put *put)
{
    const struct bytes old = payload_bytes(e->value);
    const struct kv_patch_sizes sizes = {
        .old = old.size, .fresh = put->value.size, .kept = put->behind_size};
    if (e->value_base != put->behind || !kv_patch_fits(put->ranges, sizes)) {
        return;
    }
    scoped_buf value = {0};
    (void)buf_reserve(&value, (size_t)(sizes.kept + sizes.fresh));
    kv_patch_apply(put->ranges, old, put->value, &value);
    if (value.size == e->size && crc32c(0, buf_bytes(&value)) == e->sum) {
        mirror_keep_value(k, e, buf_bytes(&value));
    }
}
