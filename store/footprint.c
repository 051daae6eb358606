#include "store/footprint.h"

#include "lib/kv/prefix.h"
#include "store/command.h"
#include "store/lease.h"

/* Revoking a lease with more keys than this counts as changing every key. */
#define LEASE_KEYS_MAX 256

struct visit {
    void (*each)(void *arg, const struct kv_change *change);
    void *arg;
    struct arena arena;
};

static void report(const struct visit *v, struct kv_keys keys, bool puts,
                   bool deletes)
{
    const struct kv_change change = {keys, puts, deletes};
    v->each(v->arg, &change);
}

static struct kv_keys moved_keys(struct visit *v, const struct kv_move *m,
                                 struct bytes key)
{
    return (struct kv_keys){key, m->prefix ? prefix_end(&v->arena, key)
                                           : BYTES_NONE};
}

static void visit_txn(struct visit *v, const struct kv_txn_spec *txn);

static void visit_ops(struct visit *v, const struct kv_op *ops, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const struct kv_op *op = &ops[i];
        switch (op->type) {
        case KV_OP_RANGE:
            break;
        case KV_OP_PUT:
            report(v, (struct kv_keys){.key = op->put.key}, true,
                   op->put.lease != 0);
            break;
        case KV_OP_DELETE_RANGE:
            report(v, op->delete_range.keys, false, true);
            break;
        case KV_OP_MOVE: /* a move also deletes any key at its target */
            report(v, moved_keys(v, &op->move, op->move.from),
                   op->move.exchange, true);
            report(v, moved_keys(v, &op->move, op->move.to), true, true);
            break;
        case KV_OP_TXN:
            visit_txn(v, op->txn);
            break;
        }
    }
}

static void visit_txn(struct visit *v, const struct kv_txn_spec *txn)
{
    visit_ops(v, txn->success, txn->success_count);
    visit_ops(v, txn->failure, txn->failure_count);
}

static bool visit_lease(const struct visit *v, const struct store *s,
                        int64_t id)
{
    if (store_is_applying(s)) {
        /* The command that is being applied may be changing the lease's
         * keys. */
        return false;
    }
    uint8_t bytes[LEASE_NAME_SIZE];
    lease_name_write(bytes, id);
    const struct bytes lease = {bytes, sizeof bytes};
    struct lease_scan scan = {0};
    struct fault fault; /* ignored; applying the command reports it */
    enum status st = lease_scan_open(&scan, s, lease, &fault);
    bool found = true;
    for (size_t i = 0; st == ST_OK && found && i <= LEASE_KEYS_MAX + 1; i++) {
        struct bytes name;
        struct lease_row row;
        st = lease_scan_next(&scan, &found, &name, &row, &fault);
        found = st == ST_OK && found && bytes_starts_with(name, lease);
        if (found && name.size > lease.size) {
            const struct bytes key = {name.data + lease.size,
                                      name.size - lease.size};
            report(v, (struct kv_keys){.key = key}, false, true);
        }
    }
    lease_scan_close(&scan);
    return st == ST_OK && !found;
}

static bool visit_command(struct visit *v, const struct store *s,
                          const struct command *c)
{
    switch (c->type) {
    case COMMAND_TXN:
        visit_txn(v, &c->txn);
        return true;
    case COMMAND_LEASE_REVOKE:
        return visit_lease(v, s, c->lease.id);
    case COMMAND_COMPACT:
    case COMMAND_LEASE_GRANT:
    case COMMAND_LEASE_CHECKPOINT:
    case COMMAND_STAGE:
    case COMMAND_UNSTAGE:
    case COMMAND_BUDGET:
    case COMMAND_OWNERS:
        return true;
    case COMMAND_AUTH:
        return c->auth.op == AUTH_LOGIN;
    case COMMAND_QUOTA: /* remote mounts need a new forecast */
    case COMMAND_ALARM:
    case COMMAND_CALLER:
        break;
    }
    return false;
}

bool store_footprint(const struct store *s, struct bytes command,
                     void (*each)(void *arg, const struct kv_change *change),
                     void *arg)
{
    struct visit v = {.each = each, .arg = arg};
    struct command c;
    const bool is_known =
        command.size == 0 || (command_decode(command, &v.arena, &c) == ST_OK &&
                              visit_command(&v, s, &c));
    arena_fini(&v.arena);
    return is_known;
}

int64_t store_lease_of(struct bytes command)
{
    scoped_arena arena = {0};
    struct command c;
    const bool has_lease =
        command_decode(command, &arena, &c) == ST_OK &&
        (c.type == COMMAND_LEASE_GRANT || c.type == COMMAND_LEASE_REVOKE);
    return has_lease ? c.lease.id : 0;
}
