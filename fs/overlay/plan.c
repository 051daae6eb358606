/* Splits a transaction of the handlers into the store's part and effects on the
 * entries, and joins the results.
 *
 * Compares that entries decide are left out, or replaced by one that never
 * holds.  A local operation is replaced by a read, so both transactions have
 * the same shape, and the store's result says which effects take place.
 */

#include "fs/core/target.h"
#include "fs/core/temp_names.h"
#include "fs/overlay/state.h"
#include "lib/kv/compare.h"

static void add_effect(struct overlay_plan *p, enum overlay_effect_type type,
                       const struct kv_op *op, struct bytes from,
                       struct bytes to)
{
    p->effects = arena_grow(&p->arena, p->effects, p->effects_count,
                            &p->effects_capacity, sizeof p->effects[0]);
    p->effects[p->effects_count++] =
        (struct overlay_effect){.type = type,
                                .op = op,
                                .from = arena_copy(&p->arena, from),
                                .to = arena_copy(&p->arena, to)};
}

static struct kv_op read_of(struct bytes key)
{
    return fs_op_key((struct kv_keys){.key = key});
}

static struct kv_op delete_of(struct bytes key)
{
    return (struct kv_op){.type = KV_OP_DELETE_RANGE,
                          .delete_range = {.keys = {.key = key}}};
}

/* The put that gives the key an entry's contents, and keeps the key's lease
 * unless it is given one. */
static struct kv_op put_of(struct overlay_plan *p, struct bytes key,
                           const struct overlay_entry *e, int64_t lease)
{
    p->large = true;
    return (struct kv_op){
        .type = KV_OP_PUT,
        .put = {.key = arena_copy(&p->arena, key),
                .value = arena_copy(&p->arena, payload_bytes(e->value)),
                .lease = lease,
                .keep_lease = lease == 0,
                .set_attrs = true,
                .attrs = arena_copy(&p->arena, buf_bytes(&e->attrs))}};
}

/* Whether a file written under this key stays on the mount. */
static bool is_local_file(const struct fs_overlay *o, struct bytes key)
{
    struct kv_item item;
    return fs_is_temp_name(o->fs, key) &&
           (overlay_find(o, key) != NULL || !kv_peek(o->fs->store, key, &item));
}

/* --- compares --- */

enum outcome { ASK_STORE, HOLDS, FAILS };

static enum outcome decide(const struct fs_overlay *o,
                           const struct kv_compare *c)
{
    const struct overlay_entry *e = overlay_from(o, c->keys.key);
    if (e == NULL || !keys_contain(&c->keys, e->node.key)) {
        const bool held =
            keys_single(&c->keys) && overlay_find_hold(o, c->keys.key) != NULL;
        return !held ? ASK_STORE : compare_holds_absent(c) ? HOLDS : FAILS;
    }
    const struct kv_item item = overlay_item(e);
    if (keys_single(&c->keys)) {
        return compare_holds(c, &item) ? HOLDS : FAILS;
    }
    /* Of a range the handlers ask whether it is empty, or whether it has
     * changed since a revision of the store. */
    return c->target == KV_COMPARE_CREATE && !compare_holds(c, &item)
               ? FAILS
               : ASK_STORE;
}

/* --- operations --- */

static bool is_local_put(const struct fs_overlay *o, const struct kv_put *put)
{
    const bool has_entry = overlay_find(o, put->key) != NULL;
    if (put->ignore_value) {
        return has_entry;
    }
    if (fs_key_is_marker(put->key)) {
        /* A marker that has a value is a file, and that is in the store. */
        const struct fs_node *n = fs_node_find(o->fs, false, put->key);
        return put->value.size == 0 && (n == NULL || !fs_node_exists(n));
    }
    if (overlay_find_hold(o, put->key) != NULL) {
        return put->value.size == 0; /* O_EXCL: the contents follow */
    }
    return is_local_file(o, put->key);
}

static enum status plan_put(struct fs_overlay *o, struct overlay_plan *p,
                            const struct kv_op *op, struct kv_op *ret)
{
    const struct kv_put *put = &op->put;
    const struct overlay_entry *e = overlay_find(o, put->key);
    if (!is_local_put(o, put)) {
        if (e != NULL || overlay_find_hold(o, put->key) != NULL) {
            add_effect(p, OVERLAY_PUBLISH, op, put->key, put->key);
            ret->put.keep_lease = put->lease == 0;
        }
        if (e != NULL && !put->set_attrs) {
            ret->put.set_attrs = true;
            ret->put.attrs = arena_copy(&p->arena, buf_bytes(&e->attrs));
        }
        return ST_OK;
    }
    const struct kv_item old =
        e != NULL ? overlay_item(e) : (struct kv_item){.version = 0};
    const uint64_t size =
        (put->ignore_value || put->behind != 0 ? old.value_size : 0) +
        put->value.size + (put->set_attrs ? put->attrs : old.attrs).size;
    add_effect(p, OVERLAY_PUT, op, BYTES_NONE, put->key);
    *ret = read_of(put->key);
    return overlay_has_room(o, put->key, size) ? ST_OK : ST_NO_SPACE;
}

static void plan_delete(const struct fs_overlay *o, struct overlay_plan *p,
                        const struct kv_op *op, struct kv_op *ret)
{
    const struct kv_keys *keys = &op->delete_range.keys;
    if (keys_single(keys) && overlay_find(o, keys->key) != NULL) {
        add_effect(p, OVERLAY_DELETE, op, keys->key, BYTES_NONE);
        /* A directory that was renamed over another may hide its marker. */
        *ret = fs_key_is_marker(keys->key) ? *op : read_of(keys->key);
    }
}

static enum status plan_move_of_entry(struct fs_overlay *o,
                                      struct overlay_plan *p,
                                      const struct kv_op *op, struct kv_op *ret)
{
    const struct kv_move *m = &op->move;
    const struct overlay_entry *e = overlay_find(o, m->from);
    const struct kv_item item = overlay_item(e);
    if (is_local_file(o, m->to)) {
        add_effect(p, OVERLAY_MOVE, op, m->from, m->to);
        *ret = read_of(m->to);
        return ST_OK;
    }
    add_effect(p, OVERLAY_PUBLISH, op, m->from, m->to);
    *ret = put_of(p, m->to, e, e->lease);
    /* Stock etcd would show a link as an ordinary file. */
    return o->fs->plain && fs_item_special(&item) != 0 ? ST_UNSUPPORTED : ST_OK;
}

/* False: the key has to move in the store, since no copy can be kept. */
static bool plan_hold(struct fs_overlay *o, struct overlay_plan *p,
                      const struct kv_op *op, struct kv_op *ret)
{
    const struct kv_move *m = &op->move;
    struct kv_item item;
    if (!fs_is_temp_name(o->fs, m->to) || fs_is_temp_name(o->fs, m->from) ||
        fs_key_is_marker(m->from) || o->holds_count == OVERLAY_HOLDS_MAX ||
        !kv_peek(o->fs->store, m->from, &item) ||
        !overlay_has_room(o, m->to, item.value_size + item.attrs.size)) {
        return false;
    }
    struct kv_op *ops = arena_new(&p->arena, 2, sizeof *ops);
    struct kv_txn_spec *txn = arena_new(&p->arena, 1, sizeof *txn);
    ops[0] = read_of(m->from);
    ops[0].range.keys_only = false;
    ops[1] = delete_of(m->to); /* an older backup that is a key */
    txn->success = ops;
    txn->success_count = is_local_file(o, m->to) ? 1 : 2;
    *ret = (struct kv_op){.type = KV_OP_TXN, .txn = txn};
    add_effect(p, OVERLAY_HOLD, op, m->from, m->to);
    return true;
}

/* `alone`: it is all that its branch does, as in the rename of a file. */
static enum status plan_move(struct fs_overlay *o, struct overlay_plan *p,
                             const struct kv_op *op, bool alone,
                             struct kv_op *ret)
{
    const struct kv_move *m = &op->move;
    if (m->prefix) {
        add_effect(p, OVERLAY_MOVE_PREFIX, op, m->from, m->to);
        return bytes_starts_with(m->to, m->from) ||
                       bytes_starts_with(m->from, m->to)
                   ? ST_INVALID
                   : ST_OK;
    }
    const bool from_entry = overlay_find(o, m->from) != NULL;
    const bool to_entry = overlay_find(o, m->to) != NULL;
    if (!from_entry && overlay_find_hold(o, m->from) != NULL) {
        /* A directory has taken the name: the key is not its value. */
        add_effect(p, OVERLAY_NOTHING, op, BYTES_NONE, BYTES_NONE);
        *ret = read_of(m->from);
        return ST_OK;
    }
    if (m->exchange || !alone) {
        return from_entry || to_entry ? ST_UNSUPPORTED : ST_OK;
    }
    if (from_entry) {
        return plan_move_of_entry(o, p, op, ret);
    }
    if (!plan_hold(o, p, op, ret) && to_entry) {
        add_effect(p, OVERLAY_PUBLISH, op, BYTES_NONE, m->to);
    }
    return ST_OK;
}

static enum status plan_level(struct fs_overlay *o, struct overlay_plan *p,
                              const struct kv_txn_spec *spec,
                              struct kv_txn_spec *ret);

static enum status plan_branch(struct fs_overlay *o, struct overlay_plan *p,
                               const struct kv_op *ops, size_t count,
                               const struct kv_op **ret)
{
    struct kv_op *sent =
        count == 0 ? NULL : arena_new(&p->arena, count, sizeof *sent);
    enum status st = ST_OK;
    *ret = sent;
    for (size_t i = 0; st == ST_OK && i < count; i++) {
        sent[i] = ops[i];
        if (ops[i].type == KV_OP_PUT) {
            st = plan_put(o, p, &ops[i], &sent[i]);
        } else if (ops[i].type == KV_OP_DELETE_RANGE) {
            plan_delete(o, p, &ops[i], &sent[i]);
        } else if (ops[i].type == KV_OP_MOVE) {
            st = plan_move(o, p, &ops[i], count == 1, &sent[i]);
        } else if (ops[i].type == KV_OP_TXN) {
            struct kv_txn_spec *inner = arena_new(&p->arena, 1, sizeof *inner);
            st = plan_level(o, p, ops[i].txn, inner);
            sent[i].txn = inner;
        }
        p->writes |= sent[i].type != KV_OP_RANGE && sent[i].type != KV_OP_TXN;
    }
    return st;
}

static enum status plan_level(struct fs_overlay *o, struct overlay_plan *p,
                              const struct kv_txn_spec *spec,
                              struct kv_txn_spec *ret)
{
    struct kv_compare *compares =
        arena_new(&p->arena, spec->compares_count + 1, sizeof *compares);
    *ret = (struct kv_txn_spec){.compares = compares};
    for (size_t i = 0; i < spec->compares_count; i++) {
        const enum outcome outcome = decide(o, &spec->compares[i]);
        if (outcome == FAILS) {
            compares[0] =
                (struct kv_compare){.keys = {.key = spec->compares[i].keys.key},
                                    .target = KV_COMPARE_CREATE,
                                    .number = -1};
            ret->compares_count = 1;
            ret->failure_count = spec->failure_count;
            return plan_branch(o, p, spec->failure, spec->failure_count,
                               &ret->failure);
        }
        if (outcome == ASK_STORE) {
            compares[ret->compares_count++] = spec->compares[i];
        }
    }
    ret->success_count = spec->success_count;
    ret->failure_count = ret->compares_count > 0 ? spec->failure_count : 0;
    const enum status st =
        plan_branch(o, p, spec->success, ret->success_count, &ret->success);
    return st != ST_OK ? st
                       : plan_branch(o, p, spec->failure, ret->failure_count,
                                     &ret->failure);
}

enum status overlay_plan(struct fs_overlay *o, const struct kv_txn_spec *spec,
                         struct overlay_plan *p)
{
    return plan_level(o, p, spec, &p->sent);
}

void overlay_plan_commit(struct fs_overlay *o, const struct overlay_hold *h,
                         struct overlay_plan *p)
{
    const struct bytes key = arena_copy(&p->arena, buf_bytes(&h->key));
    const struct overlay_entry *empty = overlay_find(o, key);
    const struct overlay_entry *e =
        empty != NULL ? empty : overlay_find_ino(o, h->backup);
    struct kv_compare *compares = arena_new(&p->arena, 2, sizeof *compares);
    struct kv_op *ops = arena_new(&p->arena, 2, sizeof *ops);
    p->sent = (struct kv_txn_spec){
        .compares = compares, .compares_count = 1, .success = ops};
    p->writes = true;
    compares[0] = (struct kv_compare){.keys = {.key = key},
                                      .target = KV_COMPARE_MOD,
                                      .number = h->mod_revision};
    if (e != NULL) {
        ops[p->sent.success_count++] =
            put_of(p, e->node.key, e, e->lease != 0 ? e->lease : h->lease);
        add_effect(p, OVERLAY_PUBLISH, ops, e->node.key, e->node.key);
    }
    if (empty == NULL) {
        ops[p->sent.success_count++] = delete_of(key);
    }
    if (empty == NULL && e != NULL) { /* no other writer has the name */
        compares[p->sent.compares_count++] = (struct kv_compare){
            .keys = {.key = ops[0].put.key}, .target = KV_COMPARE_CREATE};
    }
}

/* --- results --- */

static struct overlay_effect *effect_of(const struct overlay_plan *p,
                                        const struct kv_op *op)
{
    for (size_t i = 0; i < p->effects_count; i++) {
        if (p->effects[i].op == op) {
            return &p->effects[i];
        }
    }
    return NULL;
}

static bool finish_effect(struct fs_overlay *o, struct overlay_plan *p,
                          struct overlay_effect *effect,
                          struct kv_op_result *result)
{
    const struct kv_item *read = NULL;
    struct kv_item now;
    if (effect->type == OVERLAY_HOLD) {
        read = fs_first(&result->txn->results[0].range);
        if (read == NULL || !kv_peek(o->fs->store, read->key, &now) ||
            now.mod_revision != read->mod_revision) {
            return false;
        }
    }
    const int64_t moved =
        effect->type == OVERLAY_MOVE_PREFIX ? result->move.moved : 0;
    if (!effect->applied) {
        overlay_apply(o, &p->arena, effect, read);
    }
    *result = (struct kv_op_result){.type = effect->op->type};
    if (result->type == KV_OP_MOVE) {
        result->move.moved = moved + effect->count;
    } else if (result->type == KV_OP_DELETE_RANGE) {
        result->delete_range.deleted = effect->count;
    }
    return true;
}

bool overlay_finish(struct fs_overlay *o, struct overlay_plan *p,
                    const struct kv_txn_spec *spec,
                    struct kv_txn_result *result)
{
    const struct kv_op *ops = result->succeeded ? spec->success : spec->failure;
    struct kv_op_result *results =
        arena_new(&p->arena, result->results_count + 1, sizeof *results);
    bool ok = true;
    for (size_t i = 0; ok && i < result->results_count; i++) {
        struct overlay_effect *effect = effect_of(p, &ops[i]);
        results[i] = result->results[i];
        if (effect != NULL) {
            ok = finish_effect(o, p, effect, &results[i]);
        } else if (ops[i].type == KV_OP_TXN) {
            struct kv_txn_result *inner = arena_get(&p->arena, sizeof *inner);
            *inner = *results[i].txn;
            results[i].txn = inner;
            ok = overlay_finish(o, p, ops[i].txn, inner);
        }
    }
    /* Ranges borrow from the entries, so they come after all changes. */
    for (size_t i = 0; ok && i < result->results_count; i++) {
        if (ops[i].type == KV_OP_RANGE) {
            overlay_merge(o, &p->arena, &ops[i].range, &results[i].range);
        }
    }
    result->results = results;
    return ok;
}
