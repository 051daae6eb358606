#include "store/guards.h"

#include "lib/kv/locks.h"
#include "lib/kv/prefix.h"
#include "store/lease.h"
#include "store/mvcc/file_numbers.h"

/* --- searching a transaction --- */

static bool any_op(const struct kv_txn_spec *txn,
                   bool (*matches)(const struct kv_op *op))
{
    for (size_t i = 0; i < txn->success_count + txn->failure_count; i++) {
        const struct kv_op *op = i < txn->success_count
                                     ? &txn->success[i]
                                     : &txn->failure[i - txn->success_count];
        if (matches(op) ||
            (op->type == KV_OP_TXN && any_op(op->txn, matches))) {
            return true;
        }
    }
    return false;
}

static bool sets_number(const struct kv_op *op)
{
    return op->type == KV_OP_PUT && op->put.set_attrs &&
           kv_recorded_number(op->put.attrs, NULL) != 0;
}

static bool checks_numbers(const struct store *s,
                           const struct kv_caller *caller,
                           const struct kv_txn_spec *txn)
{
    return store_trust(s, caller) != STORE_TRUST_FULL &&
           any_op(txn, sets_number);
}

static bool puts_lock(const struct kv_op *op)
{
    return op->type == KV_OP_PUT && kv_is_lock(op->put.key);
}

bool guard_scans(const struct store *s, const struct command *c)
{
    return s->file_numbers == NULL && c->type == COMMAND_TXN &&
           store_format(s) >= STORE_GUARDS_FORMAT &&
           (checks_numbers(s, command_caller(c), &c->txn) ||
            (store_trust(s, command_caller(c)) == STORE_TRUST_WRITER &&
             any_op(&c->txn, puts_lock)));
}

/* --- moves and lock sessions --- */

static enum status check_along(const struct kv_move *m)
{
    struct bytes from, to;
    return m->along == 0 ||
                   (!m->keep_target && move_directories(m, &from, &to) &&
                    !bytes_starts_with(from, to) &&
                    !bytes_starts_with(to, from))
               ? ST_OK
               : ST_INVALID;
}

/* Whether lock records are attached to the lease. Earlier releases and data
 * formats did not mark the leases that mounts use for locks, so this is the
 * only way to recognize such an older lease. */
static enum status has_lock_records(const struct store *s, int64_t id,
                                    bool *ret, struct fault *reterr)
{
    uint8_t bytes[LEASE_NAME_SIZE + KV_LOCK_FILE_SIZE];
    const struct bytes first = {bytes, LEASE_NAME_SIZE + KV_LOCKS_PREFIX.size};
    lease_name_write(bytes, id);
    memcpy(bytes + LEASE_NAME_SIZE, KV_LOCKS_PREFIX.data, KV_LOCKS_PREFIX.size);
    struct lease_scan scan = {0};
    struct lease_row row;
    struct bytes name = BYTES_NONE;
    enum status st = lease_scan_open(&scan, s, first, reterr);
    scan.prefix = first;
    *ret = false;
    if (st == ST_OK) {
        st = lease_scan_next(&scan, ret, &name, &row, reterr);
    }
    lease_scan_close(&scan);
    return st;
}

static enum status check_attach(const struct store *s,
                                const struct kv_caller *caller,
                                const struct kv_put *p, struct fault *reterr)
{
    struct lease_row row = {.live = false};
    enum status st =
        p->lease != 0 ? lease_find(s, p->lease, &row, reterr) : ST_OK;
    if (st != ST_OK || !row.live) {
        return st;
    }
    uint64_t file = 0;
    int64_t session = 0;
    if (kv_lock_key_read(p->key, &file, &session) && session == p->lease) {
        if (!lease_owner_is_known(&row.owner) || !store_auth_enabled(s)) {
            return ST_OK;
        }
        const struct lease_owner user =
            lease_owner_of(caller != NULL ? caller->user : BYTES_NONE);
        return lease_owner_is(&row.owner, &user) ? ST_OK : ST_DENIED;
    }
    bool is_session = row.for_locks;
    if (!is_session && row.ttl_s <= KV_LOCK_TTL_MAX_S) {
        st = has_lock_records(s, p->lease, &is_session, reterr);
    }
    return st == ST_OK && is_session ? ST_DENIED : st;
}

static enum status check_ops(const struct store *s,
                             const struct kv_caller *caller,
                             const struct kv_txn_spec *txn,
                             struct fault *reterr)
{
    enum status st = ST_OK;
    const size_t count = txn->success_count + txn->failure_count;
    for (size_t i = 0; i < count && st == ST_OK; i++) {
        const struct kv_op *op = i < txn->success_count
                                     ? &txn->success[i]
                                     : &txn->failure[i - txn->success_count];
        if (op->type == KV_OP_MOVE) {
            st = check_along(&op->move);
        } else if (op->type == KV_OP_PUT) {
            st = check_attach(s, caller, &op->put, reterr);
        } else if (op->type == KV_OP_TXN) {
            st = check_ops(s, caller, op->txn, reterr);
        }
    }
    return st;
}

enum status store_guard_txn(struct store *s, const struct kv_caller *caller,
                            struct arena *arena, const struct kv_txn_spec **txn,
                            struct fault *reterr)
{
    const enum status st = check_ops(s, caller, *txn, reterr);
    return st == ST_OK && checks_numbers(s, caller, *txn)
               ? file_numbers_filter(s, caller->user, arena, txn, reterr)
               : st;
}

/* --- exchanges of two directories --- */

/* Adds the number of keys in the range to *sum. Counting may stop once the
 * number exceeds `most`. */
static enum status add_count(const struct store *s, struct kv_keys keys,
                             int64_t most, struct arena *arena, int64_t *sum,
                             struct fault *reterr)
{
    const struct kv_range_spec spec = {.keys = keys,
                                       .limit = most + 1,
                                       .keys_only = true,
                                       .count_bounded = true};
    struct kv_range_result r = {.count = 0};
    const enum status st = range_run(s, &spec, s->state.numbers.revision, arena,
                                     false, &r, reterr);
    *sum += r.count;
    return st;
}

/* Checks that the moves with `along` set move every key of the two directories
 * that they exchange. No two moves name the same key (claims.c), so it suffices
 * to compare the number of moved keys with the number of keys in the
 * directories. */
static enum status check_exchange(const struct store *s,
                                  const struct path *path, struct arena *arena,
                                  struct fault *reterr)
{
    struct bytes sides[2] = {BYTES_NONE, BYTES_NONE};
    int64_t taken = 0, held = 0;
    enum status st = ST_OK;
    for (size_t i = 0; i < path->ops_count && st == ST_OK; i++) {
        const struct kv_move *m = &path->ops[i].move;
        struct bytes from, to;
        if (path->ops[i].type != KV_OP_MOVE ||
            !move_directories(m, &from, &to)) {
            continue;
        }
        if (sides[0].size == 0) {
            sides[0] = from;
            sides[1] = to;
        }
        const size_t side = bytes_equal(from, sides[0]) ? 0 : 1;
        if (!bytes_equal(from, sides[side]) ||
            !bytes_equal(to, sides[1 - side])) {
            return ST_INVALID;
        }
        taken += m->exchange ? 1 : 0;
        st = add_count(s, (struct kv_keys){.key = m->from}, 1, arena, &taken,
                       reterr);
    }
    for (size_t i = 0; i < 2 && sides[0].size > 0 && st == ST_OK; i++) {
        const struct kv_keys keys = {sides[i], prefix_end(arena, sides[i])};
        st = add_count(s, keys, taken, arena, &held, reterr);
    }
    return st == ST_OK && held != taken ? ST_INVALID : st;
}

enum status guard_exchanges(const struct store *s, const struct path *path,
                            struct fault *reterr)
{
    struct arena scratch = {0};
    enum status st = check_exchange(s, path, &scratch, reterr);
    arena_fini(&scratch);
    for (size_t i = 0; i < path->ops_count && st == ST_OK; i++) {
        if (path->ops[i].type == KV_OP_TXN) {
            st = guard_exchanges(s, &path->inner[i], reterr);
        }
    }
    return st;
}
