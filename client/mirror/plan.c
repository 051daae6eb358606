/* Evaluates a transaction on the copy, and builds the request for the server.
 *
 * The compares are evaluated here.  For stock etcd, the operations of the
 * chosen branches are then simulated, which leaves at most one change for each
 * key.  The request has the same nested compares, with the changes in the
 * chosen branch and nothing in the other.  Further compares, the guards, check
 * the keys that the changes were computed from.  So the server either makes the
 * same changes, or none.
 */

#include "client/mirror/internal.h"
#include "lib/base/hash/crc32c.h"
#include "lib/kv/compare.h"
#include "lib/kv/prefix.h"

/* A move takes two operations per key, and etcd allows 128 in a transaction. */
#define MOVES_MAX 60

struct planning {
    struct mirror_keys *keys;
    struct arena *arena;
    struct mirror_plan *plan;
};

/* --- growing arrays in the arena --- */

static void add_count(struct planning *p, int64_t count)
{
    struct mirror_plan *plan = p->plan;
    plan->counts = arena_grow(p->arena, plan->counts, plan->counts_count,
                              &plan->counts_capacity, sizeof plan->counts[0]);
    plan->counts[plan->counts_count++] = count;
}

static void guard(struct planning *p, struct kv_compare compare)
{
    struct mirror_plan *plan = p->plan;
    plan->guards = arena_grow(p->arena, plan->guards, plan->guards_count,
                              &plan->guards_capacity, sizeof plan->guards[0]);
    plan->guards[plan->guards_count++] = compare;
}

static void add_guard(struct planning *p, struct bytes key,
                      enum kv_compare_target target, int64_t number)
{
    const struct mirror_plan *plan = p->plan;
    for (size_t i = 0; i < plan->guards_count; i++) {
        if (plan->guards[i].target == target &&
            bytes_equal(plan->guards[i].keys.key, key)) {
            return;
        }
    }
    guard(p, (struct kv_compare){
                 .keys = {.key = key}, .target = target, .number = number});
}

/* Adds a compare that fails if the key has been created or deleted since the
 * copy's revision. */
static void guard_create_revision(struct planning *p, struct bytes key)
{
    const struct mirror_entry *e = mirror_find(p->keys, key);
    add_guard(p, key, KV_COMPARE_CREATE, e == NULL ? 0 : e->create_revision);
}

/* --- evaluating compares --- */

/* Evaluates a compare of a value. Equality is decided by size and checksum.
 * Other comparisons need the value, and return ST_NOT_FOUND if it is not
 * cached. */
static enum status compare_value(const struct mirror_entry *e,
                                 const struct kv_compare *c, bool *ret)
{
    const bool same = e->size == c->value.size && e->sum == crc32c(0, c->value);
    if (c->result == KV_COMPARE_EQUAL || c->result == KV_COMPARE_NOT_EQUAL) {
        *ret = same == (c->result == KV_COMPARE_EQUAL);
        return ST_OK;
    }
    if (!mirror_has_value(e)) {
        return ST_NOT_FOUND;
    }
    *ret =
        compare_holds(c, &(struct kv_item){.value = payload_bytes(e->value)});
    return ST_OK;
}

static enum status compare_one(const struct mirror_entry *e,
                               const struct kv_compare *c, bool *ret)
{
    if (c->target == KV_COMPARE_VALUE) {
        return compare_value(e, c, ret);
    }
    *ret = compare_holds(
        c, &(struct kv_item){.version = e->version,
                             .create_revision = e->create_revision,
                             .mod_revision = e->mod_revision,
                             .lease = e->lease});
    return ST_OK;
}

static enum status compare(struct planning *p, const struct kv_compare *c,
                           bool *ret)
{
    struct omap_node *node = omap_from(&p->keys->entries, c->keys.key);
    bool any = false;
    enum status st = ST_OK;
    *ret = true;
    while (st == ST_OK && *ret && node != NULL &&
           keys_contain(&c->keys, node->key)) {
        any = true;
        st = compare_one(container_of(node, struct mirror_entry, node), c, ret);
        node = omap_next(node);
    }
    if (!any) {
        *ret = compare_holds_absent(c);
    }
    if (st == ST_NOT_FOUND) {
        p->plan->missing = c->keys;
    }
    return st;
}

/* --- simulating puts and deletions --- */

static struct mirror_change *changed(const struct mirror_plan *plan,
                                     struct bytes key)
{
    for (size_t i = 0; i < plan->changes_count; i++) {
        if (bytes_equal(plan->changes[i].key, key)) {
            return &plan->changes[i];
        }
    }
    return NULL;
}

const struct mirror_change *mirror_plan_change(const struct mirror_plan *p,
                                               struct bytes key)
{
    return changed(p, key);
}

/* Returns the key's state at this point of the transaction. The pointer is
 * valid until the next call. */
static struct mirror_change *change_of(struct planning *p, struct bytes key)
{
    struct mirror_plan *plan = p->plan;
    struct mirror_change *c = changed(plan, key);
    if (c != NULL) {
        return c;
    }
    plan->changes =
        arena_grow(p->arena, plan->changes, plan->changes_count,
                   &plan->changes_capacity, sizeof plan->changes[0]);
    c = &plan->changes[plan->changes_count++];
    *c = (struct mirror_change){.key = arena_copy(p->arena, key),
                                .exists = mirror_find(p->keys, key) != NULL,
                                .value_kept = true,
                                .lease_kept = true,
                                .attrs_kept = true};
    return c;
}

static enum status put(struct planning *p, const struct kv_put *put)
{
    struct mirror_change *c = change_of(p, put->key);
    const bool needed = put->ignore_value || put->ignore_lease;
    if (put->prev_kv) {
        return ST_UNSUPPORTED;
    }
    if (!c->exists && needed) {
        return ST_KEY_NOT_FOUND;
    }
    if (!c->exists) {
        *c = (struct mirror_change){.key = c->key};
    }
    if (!put->ignore_value) {
        c->value_kept = false;
        c->value = put->value;
    }
    if ((!put->keep_lease || !c->exists) && !put->ignore_lease) {
        c->lease_kept = false;
        c->lease = put->lease;
    }
    if (put->keep_lease || needed) {
        guard_create_revision(p, c->key);
    }
    if (put->set_attrs) {
        c->attrs_kept = false;
        c->attrs = put->attrs;
    }
    c->exists = true;
    return ST_OK;
}

static void delete_one(struct planning *p, struct bytes key, int64_t *count)
{
    struct mirror_change *c = change_of(p, key);
    if (c->exists) {
        guard_create_revision(p, c->key);
        *c = (struct mirror_change){.key = c->key};
        (*count)++;
    }
}

static enum status delete_range(struct planning *p,
                                const struct kv_delete_range *delete)
{
    const struct omap_node *node =
        omap_from(&p->keys->entries, delete->keys.key);
    int64_t count = 0;
    if (delete->prev_kv) {
        return ST_UNSUPPORTED;
    }
    for (size_t i = 0; i < p->plan->changes_count; i++) {
        if (keys_contain(&delete->keys, p->plan->changes[i].key)) {
            delete_one(p, p->plan->changes[i].key, &count);
        }
    }
    for (; node != NULL && keys_contain(&delete->keys, node->key);
         node = omap_next(node)) {
        delete_one(p, node->key, &count);
    }
    add_count(p, count);
    return ST_OK;
}

/* --- simulating moves --- */

/* Copies the value, lease and attributes that move with the key. */
static enum status read_source(struct planning *p, struct bytes key,
                               struct mirror_change *ret)
{
    const struct mirror_change *c = change_of(p, key);
    const struct mirror_entry *e = mirror_find(p->keys, key);
    *ret = *c;
    if (c->exists && c->value_kept) {
        if (!mirror_has_value(e)) {
            p->plan->missing.key = c->key;
            return ST_NOT_FOUND;
        }
        ret->value = arena_copy(p->arena, payload_bytes(e->value));
        add_guard(p, c->key, KV_COMPARE_MOD, e->mod_revision);
    }
    if (c->exists && c->lease_kept) {
        ret->lease = e->lease;
        add_guard(p, c->key, KV_COMPARE_MOD, e->mod_revision);
    }
    if (c->exists && c->attrs_kept) {
        ret->attrs = arena_copy(p->arena, payload_bytes(e->attrs));
    }
    return ST_OK;
}

static void write_target(struct planning *p, struct bytes key,
                         const struct mirror_change *what, bool keep_target)
{
    struct mirror_change *c = change_of(p, key);
    guard_create_revision(p, c->key);
    if (!c->exists || !keep_target || what->lease != 0) {
        c->lease_kept = false;
        c->lease = what->lease;
    }
    c->exists = true;
    c->value_kept = c->attrs_kept = false;
    c->value = what->value;
    c->attrs = what->attrs;
    c->moved_from = what->key;
}

static enum status move_one(struct planning *p, struct bytes from,
                            struct bytes to, bool keep_target, int64_t *moved)
{
    struct mirror_change what;
    const enum status st = read_source(p, from, &what);
    if (st != ST_OK || !what.exists || bytes_equal(from, to)) {
        return st;
    }
    to = arena_copy(p->arena, to);
    write_target(p, to, &what, keep_target);
    *change_of(p, from) =
        (struct mirror_change){.key = what.key, .moved_to = to};
    (*moved)++;
    return ST_OK;
}

static enum status exchange(struct planning *p, const struct kv_move *m,
                            int64_t *moved)
{
    struct mirror_change a, b;
    enum status st = read_source(p, m->from, &a);
    if (st == ST_OK) {
        st = read_source(p, m->to, &b);
    }
    if (st == ST_OK && a.exists && b.exists) {
        write_target(p, b.key, &a, false);
        write_target(p, a.key, &b, false);
        change_of(p, a.key)->moved_to = b.key;
        change_of(p, b.key)->moved_to = a.key;
        *moved = 2;
    }
    return st;
}

static struct kv_keys below(struct arena *a, struct bytes beginning)
{
    return (struct kv_keys){beginning, prefix_end(a, beginning)};
}

static enum status move_prefix(struct planning *p, const struct kv_move *m,
                               int64_t *moved)
{
    struct bytes from[MOVES_MAX];
    size_t count = 0;
    int64_t newest = 0;
    if (bytes_starts_with(m->to, m->from) ||
        bytes_starts_with(m->from, m->to)) {
        return bytes_equal(m->from, m->to) ? ST_OK : ST_INVALID;
    }
    const struct omap_node *node = omap_from(&p->keys->entries, m->from);
    for (; node != NULL && bytes_starts_with(node->key, m->from);
         node = omap_next(node)) {
        if (count == MOVES_MAX) {
            return ST_TOO_MANY_OPS;
        }
        const int64_t revision = mirror_find(p->keys, node->key)->mod_revision;
        newest = revision > newest ? revision : newest;
        from[count++] = node->key;
    }
    /* Require that no key under the prefix was added or changed since the
     * copy's revision. */
    if (count > 0) {
        guard(p, (struct kv_compare){.keys = below(p->arena, m->from),
                                     .target = KV_COMPARE_MOD,
                                     .result = KV_COMPARE_LESS,
                                     .number = newest + 1});
    }
    enum status st = ST_OK;
    for (size_t i = 0; st == ST_OK && i < count; i++) {
        struct buf to = {0};
        buf_append(&to, m->to);
        buf_append(&to, bytes_after(from[i], m->from.size));
        st = move_one(p, from[i], buf_bytes(&to), false, moved);
        buf_fini(&to);
    }
    if (st == ST_NOT_FOUND) {
        p->plan->missing =
            below(p->arena, m->from); /* fetch all values at once */
    }
    return st;
}

/* Records the directory that the operation moves, if any. */
static void note_directory(struct planning *p, const struct kv_move *m)
{
    const size_t path = m->prefix ? 1 : m->along;
    if (path == 0 || path > m->from.size || path > m->to.size ||
        p->plan->directory.to.size > 0) {
        return;
    }
    const struct bytes from = {m->from.data, m->from.size - path + 1};
    const struct bytes to = {m->to.data, m->to.size - path + 1};
    if (mirror_is_marker(from) && mirror_is_marker(to)) {
        p->plan->directory = (struct mirror_move){arena_copy(p->arena, from),
                                                  arena_copy(p->arena, to)};
    }
}

static enum status move(struct planning *p, const struct kv_move *m)
{
    note_directory(p, m);
    int64_t moved = 0;
    const enum status st =
        m->exchange ? exchange(p, m, &moved)
        : m->prefix ? move_prefix(p, m, &moved)
                    : move_one(p, m->from, m->to, m->keep_target, &moved);
    add_count(p, moved);
    return st;
}

/* --- choosing and running a transaction's branch --- */

static enum status walk(struct planning *p, const struct kv_txn_spec *spec);

static enum status run(struct planning *p, const struct kv_op *op)
{
    switch (op->type) {
    case KV_OP_RANGE:
        return ST_OK; /* its result is built after the write */
    case KV_OP_PUT:
        return put(p, &op->put);
    case KV_OP_DELETE_RANGE:
        return delete_range(p, &op->delete_range);
    case KV_OP_TXN:
        return walk(p, op->txn);
    case KV_OP_MOVE:
        return op->move.link ? ST_UNSUPPORTED : move(p, &op->move);
    }
    must_not_reach("no such operation");
}

/* Evaluates the compares, and records the chosen branch in a new element of
 * plan->levels. */
static enum status add_level(struct planning *p, const struct kv_txn_spec *spec,
                             bool *ret_holds)
{
    struct mirror_plan *plan = p->plan;
    if (plan->levels_count == KV_TXN_DEPTH_MAX) {
        return ST_TOO_MANY_OPS;
    }
    bool holds = true;
    enum status st = ST_OK;
    for (size_t i = 0; st == ST_OK && holds && i < spec->compares_count; i++) {
        st = compare(p, &spec->compares[i], &holds);
    }
    plan->levels[plan->levels_count++] =
        (struct mirror_level){.spec = spec, .holds = holds};
    *ret_holds = holds;
    return st;
}

static enum status walk(struct planning *p, const struct kv_txn_spec *spec)
{
    bool holds = false;
    enum status st = add_level(p, spec, &holds);
    const struct kv_op *ops = holds ? spec->success : spec->failure;
    const size_t count = holds ? spec->success_count : spec->failure_count;
    for (size_t i = 0; st == ST_OK && i < count; i++) {
        st = run(p, &ops[i]);
    }
    return st;
}

/* --- building the request for stock etcd --- */

/* Builds the operation for a change. Returns false if the operation would
 * change nothing on the server. */
static bool write_change(const struct planning *p,
                         const struct mirror_change *c, struct kv_op *ret)
{
    const bool was = mirror_find(p->keys, c->key) != NULL;
    if (!c->exists) {
        *ret = (struct kv_op){.type = KV_OP_DELETE_RANGE,
                              .delete_range = {.keys = {.key = c->key}}};
        return was;
    }
    *ret =
        (struct kv_op){.type = KV_OP_PUT,
                       .put = {.key = c->key,
                               .value = c->value_kept ? BYTES_NONE : c->value,
                               .lease = c->lease_kept ? 0 : c->lease,
                               .ignore_value = c->value_kept,
                               .ignore_lease = c->lease_kept && was}};
    return !(c->value_kept && c->lease_kept);
}

static struct kv_op nested(struct arena *a, const struct kv_txn_spec *inside)
{
    struct kv_txn_spec *txn = arena_new(a, 1, sizeof *txn);
    *txn = *inside;
    return (struct kv_op){.type = KV_OP_TXN, .txn = txn};
}

/* Returns a transaction that has the compares of l->spec. The branch that
 * l->holds selects contains `inside` as a nested transaction; the other branch
 * is empty. */
static struct kv_txn_spec wrap(struct arena *a, const struct mirror_level *l,
                               const struct kv_txn_spec *inside)
{
    struct kv_op *op = arena_new(a, 1, sizeof *op);
    *op = nested(a, inside);
    struct kv_txn_spec txn = {.compares = l->spec->compares,
                              .compares_count = l->spec->compares_count};
    if (l->holds) {
        txn.success = op;
        txn.success_count = 1;
    } else {
        txn.failure = op;
        txn.failure_count = 1;
    }
    return txn;
}

/* Builds plan->sent. Puts come before deletions, the order in which a keelfs
 * member reports a move. */
static void write_plan(struct planning *p)
{
    struct mirror_plan *plan = p->plan;
    struct kv_op *ops =
        plan->changes_count == 0
            ? NULL
            : arena_new(p->arena, plan->changes_count, sizeof ops[0]);
    size_t count = 0;
    for (int exists = 1; exists >= 0; exists--) {
        for (size_t i = 0; i < plan->changes_count; i++) {
            if (plan->changes[i].exists == (exists == 1)) {
                count += write_change(p, &plan->changes[i], &ops[count]);
            }
        }
    }
    plan->writes = count > 0;
    plan->sent = (struct kv_txn_spec){.compares = plan->guards,
                                      .compares_count = plan->guards_count,
                                      .success = ops,
                                      .success_count = count};
    for (size_t i = plan->levels_count; count > 0 && i > 0; i--) {
        plan->sent = wrap(p->arena, &plan->levels[i - 1], &plan->sent);
    }
}

enum status mirror_plan(struct mirror_keys *k, struct arena *a,
                        const struct kv_txn_spec *spec, struct mirror_plan *ret)
{
    struct planning p = {.keys = k, .arena = a, .plan = ret};
    *ret = (struct mirror_plan){0};
    const enum status st = walk(&p, spec);
    if (st == ST_OK) {
        write_plan(&p);
    }
    return st;
}

bool mirror_plan_was_taken(const struct mirror_plan *p,
                           const struct kv_txn_result *response)
{
    for (size_t i = 0; i < p->levels_count; i++) {
        if (response->succeeded != p->levels[i].holds) {
            return false;
        }
        must(response->results_count == 1);
        response = response->results[0].txn;
    }
    return response->succeeded;
}

/* --- building the request for a keelfs member --- */

/* Returns true if both branches contain only puts. Such a transaction may be
 * nested next to other writes, whichever branch it takes. */
static bool only_puts(const struct kv_txn_spec *t)
{
    for (size_t i = 0; i < t->success_count; i++) {
        if (t->success[i].type != KV_OP_PUT) {
            return false;
        }
    }
    for (size_t i = 0; i < t->failure_count; i++) {
        if (t->failure[i].type != KV_OP_PUT) {
            return false;
        }
    }
    return true;
}

static size_t count_writes(const struct kv_op *ops, size_t count)
{
    size_t writes = 0;
    for (size_t i = 0; i < count; i++) {
        writes += ops[i].type != KV_OP_RANGE;
    }
    return writes;
}

/* Evaluates the compares of `spec` on the mirror, and builds *ret from those
 * compares and the writes of the branch that they select. */
static enum status copy(struct planning *p, const struct kv_txn_spec *spec,
                        struct kv_txn_spec *ret)
{
    bool holds = false;
    enum status st = add_level(p, spec, &holds);
    if (st != ST_OK) {
        return st;
    }
    const struct kv_op *from = holds ? spec->success : spec->failure;
    const size_t count = holds ? spec->success_count : spec->failure_count;
    struct kv_op *ops =
        count == 0 ? NULL : arena_new(p->arena, count, sizeof ops[0]);
    const bool alone = count_writes(from, count) == 1;
    size_t kept = 0;
    for (size_t i = 0; st == ST_OK && i < count; i++) {
        if (from[i].type == KV_OP_TXN && !alone) {
            if (!only_puts(from[i].txn)) {
                /* If the nested transaction took an unexpected branch on the
                 * server, the writes next to it would still be applied. */
                return ST_UNSUPPORTED;
            }
            bool likely;
            st = add_level(p, from[i].txn, &likely);
            p->plan->levels[p->plan->levels_count - 1].is_independent = true;
            ops[kept++] = from[i];
        } else if (from[i].type == KV_OP_TXN) {
            struct kv_txn_spec *inside = arena_new(p->arena, 1, sizeof *inside);
            st = copy(p, from[i].txn, inside);
            ops[kept++] = (struct kv_op){.type = KV_OP_TXN, .txn = inside};
        } else if (from[i].type != KV_OP_RANGE) {
            ops[kept++] = from[i];
            p->plan->writes = true;
            if (from[i].type == KV_OP_MOVE) {
                note_directory(p, &from[i].move);
            }
        }
    }
    *ret = (struct kv_txn_spec){.compares = spec->compares,
                                .compares_count = spec->compares_count,
                                .success = holds ? ops : NULL,
                                .success_count = holds ? kept : 0,
                                .failure = holds ? NULL : ops,
                                .failure_count = holds ? 0 : kept};
    return st;
}

enum status mirror_plan_whole(struct mirror_keys *k, struct arena *a,
                              const struct kv_txn_spec *spec,
                              struct mirror_plan *ret)
{
    struct planning p = {.keys = k, .arena = a, .plan = ret};
    *ret = (struct mirror_plan){0};
    return copy(&p, spec, &ret->sent);
}

static bool was_done(struct planning *p, const struct kv_txn_result *response,
                     size_t *level, bool *ret_changed)
{
    struct mirror_level *l = &p->plan->levels[(*level)++];
    if (l->is_independent) {
        l->holds = response->succeeded;
    } else if (response->succeeded != l->holds) {
        return false;
    }
    for (size_t i = 0; i < response->results_count; i++) {
        const struct kv_op_result *r = &response->results[i];
        if (r->type == KV_OP_TXN) {
            if (!was_done(p, r->txn, level, ret_changed)) {
                return false;
            }
        } else if (r->type == KV_OP_PUT) {
            *ret_changed = true;
        } else {
            const int64_t count =
                r->type == KV_OP_MOVE ? r->move.moved : r->delete_range.deleted;
            add_count(p, count);
            *ret_changed |= count > 0;
        }
    }
    return true;
}

bool mirror_plan_was_done(struct mirror_plan *p, struct arena *a,
                          const struct kv_txn_result *response,
                          bool *ret_changed)
{
    struct planning planning = {.arena = a, .plan = p};
    size_t level = 0;
    *ret_changed = false;
    return was_done(&planning, response, &level, ret_changed);
}

/* --- building the transaction's results --- */

struct result_builder {
    struct mirror_keys *keys;
    struct arena *arena;
    const struct mirror_plan *plan;
    size_t level, count; /* next indexes in plan->levels and plan->counts */
    struct kv_keys *missing;
};

static bool build_txn_result(struct result_builder *a,
                             struct kv_txn_result *ret);

static bool build_op_result(struct result_builder *a, const struct kv_op *op,
                            struct kv_op_result *ret)
{
    ret->type = op->type;
    switch (op->type) {
    case KV_OP_RANGE:
        *a->missing = op->range.keys;
        return mirror_query(a->keys, a->arena, &op->range, &ret->range);
    case KV_OP_PUT:
        return true;
    case KV_OP_DELETE_RANGE:
        ret->delete_range.deleted = a->plan->counts[a->count++];
        return true;
    case KV_OP_MOVE:
        ret->move.moved = a->plan->counts[a->count++];
        return true;
    case KV_OP_TXN: {
        struct kv_txn_result *txn = arena_new(a->arena, 1, sizeof *txn);
        ret->txn = txn;
        return build_txn_result(a, txn);
    }
    }
    must_not_reach("no such operation");
}

static bool build_txn_result(struct result_builder *a,
                             struct kv_txn_result *ret)
{
    const struct mirror_level *l = &a->plan->levels[a->level++];
    const struct kv_op *ops = l->holds ? l->spec->success : l->spec->failure;
    const size_t count =
        l->holds ? l->spec->success_count : l->spec->failure_count;
    struct kv_op_result *results =
        count == 0 ? NULL : arena_new(a->arena, count, sizeof results[0]);
    for (size_t i = 0; i < count; i++) {
        if (!build_op_result(a, &ops[i], &results[i])) {
            return false;
        }
    }
    *ret = (struct kv_txn_result){
        .succeeded = l->holds, .results = results, .results_count = count};
    return true;
}

bool mirror_plan_results(struct mirror_keys *k, struct arena *a,
                         const struct mirror_plan *p, struct kv_txn_result *ret,
                         struct kv_keys *missing)
{
    struct result_builder result_builder = {
        .keys = k, .arena = a, .plan = p, .missing = missing};
    return build_txn_result(&result_builder, ret);
}
