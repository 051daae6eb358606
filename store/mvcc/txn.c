/* Transactions, in three steps as in etcd: decide which branches are taken, at
 * every depth, from the state before the transaction; refuse what has to be
 * refused; then run, which only a broken store can stop.
 */

#include "lib/base/must.h"
#include "lib/kv/patch.h"
#include "store/apply.h"
#include "store/lease.h"

#define SMALL_RESULTS (1 << 20)

enum status txn_decide(const struct store *s, const struct kv_txn_spec *txn,
                       struct arena *arena, struct path *ret,
                       struct fault *reterr)
{
    enum status st =
        compare_all(s, txn->compares, txn->compares_count,
                    s->state.numbers.revision, &ret->succeeded, reterr);
    if (st != ST_OK) {
        return st;
    }
    ret->ops = ret->succeeded ? txn->success : txn->failure;
    ret->ops_count = ret->succeeded ? txn->success_count : txn->failure_count;
    struct path *inner = NULL;
    for (size_t i = 0; i < ret->ops_count && st == ST_OK; i++) {
        if (ret->ops[i].type != KV_OP_TXN) {
            continue;
        }
        if (inner == NULL) {
            inner = arena_get_zeroed(arena, ret->ops_count * sizeof *inner);
        }
        st = txn_decide(s, ret->ops[i].txn, arena, &inner[i], reterr);
    }
    ret->inner = inner;
    return st;
}

/* Whether the state is the one that the splice was made for. */
static enum status validate_splice(const struct store *s,
                                   const struct kv_put *put, bool *ret_broken,
                                   struct fault *reterr)
{
    const struct store_splice *splice = put->splice;
    struct version v = {.value_size = 0};
    bool found = false;
    if (splice->base != 0) {
        const enum status st = find_live(s, put->key, s->state.numbers.revision,
                                         &found, &v, reterr);
        if (st != ST_OK) {
            *ret_broken = true;
            return st;
        }
    }
    if (splice->base != 0 && (!found || v.mod_revision != splice->base)) {
        return ST_BUSY;
    }
    const struct kv_patch_sizes sizes = {
        .old = v.value_size,
        .fresh =
            put->value.size + (splice->staged != 0 ? splice->staged_size : 0),
        .kept = splice->head};
    if (splice->ranges.size > 0 &&
        (splice->tail != 0 || !kv_patch_fits(splice->ranges, sizes))) {
        return ST_INVALID;
    }
    if (splice->head > v.value_size ||
        splice->tail > v.value_size - splice->head) {
        return ST_BUSY;
    }
    return splice->staged == 0 ||
                   (splice->staged_size > 0 &&
                    store_staged(s, splice->member, splice->staged) ==
                        splice->staged_size)
               ? ST_OK
               : ST_BUSY;
}

static enum status validate_put(const struct store *s, const struct kv_put *put,
                                bool *ret_broken, struct fault *reterr)
{
    if (put->edit.size > 0) {
        return ST_INVALID; /* it is not where kv_txn_edit() looks */
    }
    if (put->splice != NULL) {
        const enum status st = validate_splice(s, put, ret_broken, reterr);
        if (st != ST_OK) {
            return st;
        }
    }
    if (put->ignore_value || put->ignore_lease) {
        struct version v;
        bool found;
        const enum status st = find_live(s, put->key, s->state.numbers.revision,
                                         &found, &v, reterr);
        if (st != ST_OK) {
            *ret_broken = true;
            return st;
        }
        if (!found) {
            return ST_KEY_NOT_FOUND;
        }
    }
    if (put->lease == 0) {
        return ST_OK;
    }
    struct lease_row lease;
    const enum status st = lease_find(s, put->lease, &lease, reterr);
    if (st != ST_OK) {
        *ret_broken = true;
        return st;
    }
    return lease.live ? ST_OK : ST_LEASE_NOT_FOUND;
}

/* Inside a transaction etcd holds the revision of a read against the compacted
 * one as it stands, negative or not, where a plain read takes every negative
 * one for the newest. A store that was never compacted is compacted at -1. */
static enum status validate_range(const struct store *s,
                                  const struct kv_range_spec *range)
{
    const int64_t compacted = s->state.numbers.compact_revision;
    if (range->revision < 0 &&
        range->revision < (compacted == 0 ? -1 : compacted)) {
        return ST_COMPACTED;
    }
    return range_check_revision(s, range);
}

static enum status validate_change(const struct store *s,
                                   const struct kv_op *op, bool *ret_broken,
                                   struct fault *reterr)
{
    switch (op->type) {
    case KV_OP_PUT:
        return validate_put(s, &op->put, ret_broken, reterr);
    case KV_OP_MOVE:
        return move_validate(s, &op->move, ret_broken, reterr);
    case KV_OP_RANGE:
    case KV_OP_DELETE_RANGE:
    case KV_OP_TXN:
        return ST_OK;
    }
    must_not_reach("check_txn() knows all operations");
}

/* Which of several errors is answered: that of the first change, at any depth,
 * before that of the first read. */
static enum status validate_pass(const struct store *s, const struct path *path,
                                 bool changes, bool *ret_broken,
                                 struct fault *reterr)
{
    enum status st = ST_OK;
    for (size_t i = 0; i < path->ops_count && st == ST_OK; i++) {
        const struct kv_op *op = &path->ops[i];
        if (op->type == KV_OP_TXN) {
            st = validate_pass(s, &path->inner[i], changes, ret_broken, reterr);
        } else if (changes) {
            st = validate_change(s, op, ret_broken, reterr);
        } else if (op->type == KV_OP_RANGE) {
            st = validate_range(s, &op->range);
        }
    }
    return st;
}

enum status txn_validate(const struct store *s, const struct path *path,
                         bool *ret_broken, struct fault *reterr)
{
    const enum status st = validate_pass(s, path, true, ret_broken, reterr);
    return st == ST_OK ? validate_pass(s, path, false, ret_broken, reterr) : st;
}

/* Returns how many more bytes the results may take. If none, it marks them as
 * incomplete. */
static uint32_t results_room(struct apply *a)
{
    struct store_stats stats;
    store_stats(a->s, &stats);
    /* A transaction can read one key many times, so its results are also
     * limited to a multiple of what is stored. */
    uint64_t max = ((uint64_t)64 << 20) + 4 * stats.used_bytes;
    if (a->s->options.results_bytes_max > 0 &&
        a->s->options.results_bytes_max < max) {
        max = a->s->options.results_bytes_max;
    }
    a->is_cut |= a->results_bytes >= max;
    const uint64_t room = a->is_cut ? 0 : max - a->results_bytes;
    return room < UINT32_MAX ? (uint32_t)room : UINT32_MAX;
}

enum status txn_read(struct apply *a, const struct kv_range_spec *range,
                     int64_t newest, struct kv_range_result *ret)
{
    struct kv_range_spec spec = *range;
    const size_t before = a->arena->asked_bytes;
    const bool is_sliced = spec.slice_bytes > 0 || spec.slice_keys > 0;
    *ret = (struct kv_range_result){.items = NULL};
    /* Most transactions read a few small keys, and need no limit. */
    if (!keys_single(&spec.keys) || a->results_bytes >= SMALL_RESULTS) {
        const uint32_t room = results_room(a);
        if (room == 0) {
            return ST_OK;
        }
        spec.slice_bytes = is_sliced ? spec.slice_bytes : room;
    }
    const enum status st = range_run(a->s, &spec, newest, a->arena,
                                     !a->reads_only, ret, a->reterr);
    a->results_bytes += a->arena->asked_bytes - before;
    a->is_cut |= !is_sliced && ret->next.size > 0;
    return st;
}

static enum status run_put(struct apply *a, const struct kv_put *put,
                           struct kv_op_result *ret)
{
    struct kv_put plain;
    if (put->prev_kv && a->results_bytes >= SMALL_RESULTS &&
        results_room(a) == 0) {
        plain = *put;
        plain.prev_kv = false;
        put = &plain;
    }
    const enum status st = change_put(a, put, &ret->put.prev);
    a->results_bytes += ret->put.prev != NULL ? ret->put.prev->value.size : 0;
    return st;
}

static enum status run_inner(struct apply *a, const struct path *path,
                             const struct kv_txn_result **ret)
{
    struct kv_txn_result *result = arena_get(a->arena, sizeof *result);
    *ret = result;
    return txn_run(a, path, result);
}

static enum status run_op(struct apply *a, const struct path *path, size_t i,
                          struct kv_op_result *ret)
{
    const struct kv_op *op = &path->ops[i];
    struct store_counts *counts = &a->s->counts;
    ret->type = op->type;
    switch (op->type) {
    case KV_OP_RANGE:
        counts->ranges++;
        return txn_read(a, &op->range, apply_newest(a), &ret->range);
    case KV_OP_PUT:
        counts->puts++;
        return run_put(a, &op->put, ret);
    case KV_OP_DELETE_RANGE:
        counts->deletes++;
        return change_delete_range(a, &op->delete_range, ret);
    case KV_OP_TXN:
        return run_inner(a, &path->inner[i], &ret->txn);
    case KV_OP_MOVE:
        return move_run(a, &op->move, &ret->move.moved);
    }
    must_not_reach("check_txn() knows all operations");
}

enum status txn_run(struct apply *a, const struct path *path,
                    struct kv_txn_result *ret)
{
    a->s->counts.txns += path->ops_count > 1;
    struct kv_op_result *results =
        arena_get_zeroed(a->arena, path->ops_count * sizeof *results);
    for (size_t i = 0; i < path->ops_count; i++) {
        const enum status st = run_op(a, path, i, &results[i]);
        if (st != ST_OK) {
            return st;
        }
    }
    *ret = (struct kv_txn_result){.succeeded = path->succeeded,
                                  .results = results,
                                  .results_count = path->ops_count};
    return ST_OK;
}
