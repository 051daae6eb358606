/* The cluster's keys, with etcd's semantics. Each revision is a whole state. */

#include "lib/base/hash/crc32c.h"
#include "sim.h"

struct bytes sim_key(size_t index)
{
    static uint8_t keys[SIM_KEYS][2];
    keys[index][0] = '/';
    keys[index][1] = (uint8_t)('a' + index);
    return (struct bytes){keys[index], 2};
}

size_t sim_key_index(struct bytes key)
{
    return key.size == 2 && key.data[0] == '/' && key.data[1] >= 'a' &&
                   key.data[1] < 'a' + SIM_KEYS
               ? (size_t)(key.data[1] - 'a')
               : SIM_KEYS;
}

struct bytes sim_value(const uint32_t *value)
{
    return (struct bytes){(const uint8_t *)value, sizeof *value};
}

struct kv_item sim_item(const struct sim_state *s, size_t index)
{
    const struct sim_version *v = &s->keys[index];
    return (struct kv_item){.key = sim_key(index),
                            .value = sim_value(&v->value),
                            .value_size = sizeof v->value,
                            .value_sum = crc32c(0, sim_value(&v->value)),
                            .create_revision = v->create_revision,
                            .mod_revision = v->mod_revision,
                            .version = v->version,
                            .ino = v->ino,
                            .mtime_ns = v->mtime_ns};
}

/* --- changes --- */

static void make_current(struct sim_state *s)
{
    must(s->revision < SIM_STATES_MAX && sim.timeline_count < SIM_STATES_MAX);
    sim.revision = s->revision;
    sim.history[s->revision] = sim.timeline[sim.timeline_count++] = s;
    sim_server_notify();
}

static struct sim_state *next_state(void)
{
    struct sim_state *s = arena_new(&sim.memory, 1, sizeof *s);
    *s = *sim.history[sim.revision];
    s->revision++;
    return s;
}

static void commit(struct sim_state *s)
{
    const struct sim_state *before = sim.history[sim.revision];
    for (size_t i = 0; i < SIM_KEYS; i++) {
        if (s->keys[i].mod_revision != before->keys[i].mod_revision) {
            make_current(s);
            return;
        }
    }
}

static void put(struct sim_state *s, size_t index, uint32_t value)
{
    struct sim_version *v = &s->keys[index];
    if (v->mod_revision == 0) {
        v->create_revision = s->revision;
        v->ino = (uint64_t)s->revision * SIM_KEYS + index;
    }
    v->mod_revision = s->revision;
    v->version++;
    v->mtime_ns = sim.now_ns + (int64_t)sim.timeline_count;
    v->value = value;
}

static bool delete_key(struct sim_state *s, size_t index)
{
    const bool existed = s->keys[index].mod_revision != 0;
    memset(&s->keys[index], 0, sizeof s->keys[index]);
    return existed;
}

/* Few keys and values, so that two histories often look alike. */
void sim_store_change(void)
{
    struct sim_state *s = next_state();
    const size_t index = (size_t)sim_below(sim_one_in(3) ? SIM_KEYS : 2);
    if (!sim_one_in(5) || !delete_key(s, index)) {
        put(s, index, (uint32_t)sim_below(2));
    }
    commit(s);
}

void sim_store_begin(void)
{
    struct sim_state *s = arena_new(&sim.memory, 1, sizeof *s);
    sim.cluster_id = 1;
    s->revision = 1;
    make_current(s);
    s = next_state();
    for (size_t i = 0; i < SIM_KEYS; i++) {
        put(s, i, 0);
    }
    commit(s);
}

void sim_store_restore(int64_t revision, int64_t bump)
{
    sim.restores++;
    for (int64_t r = revision + 1; r <= sim.revision; r++) {
        sim.history[r]->lost_in = sim.restores;
        sim.history[r] = NULL;
    }
    make_current(sim.history[revision]);
    if (bump > 0) {
        struct sim_state *s = next_state();
        s->revision += bump;
        make_current(s);
        sim.compact_revision = s->revision;
    }
}

/* --- range leases --- */

int64_t sim_store_leased_ns(uint64_t holder)
{
    return holder == sim.holder || sim.others_ns > sim.leased_ns
               ? sim.others_ns
               : sim.leased_ns;
}

void sim_store_lease(struct kv_range_lease *lease)
{
    lease->knows_holder = true;
    lease->granted_ns = sim_one_in(10) ? 0 : lease->wanted_ns;
    if (lease->granted_ns > KV_RANGE_LEASE_NS && sim_one_in(3)) {
        lease->granted_ns = KV_RANGE_LEASE_NS; /* as for a range in debt */
    }
    sim.others_ns = sim_store_leased_ns(lease->holder);
    sim.holder = lease->holder;
    if (sim.leased_ns < sim.now_ns + lease->granted_ns) {
        sim.leased_ns = sim.now_ns + lease->granted_ns;
    }
}

/* --- requests --- */

enum status sim_store_range(const struct kv_range_spec *spec,
                            struct kv_item items[SIM_KEYS],
                            struct kv_range_result *ret)
{
    const int64_t revision = spec->revision > 0 ? spec->revision : sim.revision;
    if (revision > sim.revision) {
        return ST_FUTURE_REVISION;
    }
    if (revision < sim.compact_revision) {
        return ST_COMPACTED;
    }
    const struct sim_state *s = sim.history[revision];
    *ret = (struct kv_range_result){.items = items};
    for (size_t i = 0; i < SIM_KEYS; i++) {
        if (s->keys[i].mod_revision == 0 ||
            !keys_contain(&spec->keys, sim_key(i))) {
            continue;
        }
        ret->count++;
        if (s->keys[i].mod_revision < spec->min_mod_revision ||
            (spec->max_mod_revision != 0 &&
             s->keys[i].mod_revision > spec->max_mod_revision)) {
            continue;
        }
        ret->more = spec->limit > 0 && (int64_t)ret->items_count == spec->limit;
        if (!ret->more && !spec->count_only) {
            items[ret->items_count] = sim_item(s, i);
            if (spec->keys_only) {
                items[ret->items_count].value = BYTES_NONE;
            }
            ret->items_count++;
        }
    }
    return ST_OK;
}

/* Evaluates a compare. The only compares of this workload are the mirror's
 * guards. */
static bool holds(const struct sim_state *s, const struct kv_compare *c)
{
    const struct sim_version *v = &s->keys[sim_key_index(c->keys.key)];
    must(c->result == KV_COMPARE_EQUAL);
    must(c->target == KV_COMPARE_MOD || c->target == KV_COMPARE_CREATE);
    return c->number ==
           (c->target == KV_COMPARE_MOD ? v->mod_revision : v->create_revision);
}

static void run_put(struct sim_state *s, const struct kv_put *p,
                    const struct kv_op *next, bool is_checked)
{
    uint32_t value = 0;
    if (p->value.size == sizeof value) { /* otherwise it was garbled */
        memcpy(&value, p->value.data, sizeof value);
    }
    if (next != NULL) { /* a move, as it is sent to etcd */
        const struct sim_version *from =
            &s->keys[sim_key_index(next->delete_range.keys.key)];
        sim_check(!is_checked || from->value == value,
                  "a move wrote a value that its source does not have");
    } else if (!sim.has_garbage) {
        sim_check(++sim.applied[value] == 1, "write %u was applied twice",
                  value);
    }
    put(s, sim_key_index(p->key), value);
}

static bool run_move(struct sim_state *s, const struct kv_move *m)
{
    const size_t from = sim_key_index(m->from), to = sim_key_index(m->to);
    const struct sim_version moved = s->keys[from];
    if (!delete_key(s, from)) {
        return false;
    }
    (void)delete_key(s, to);
    put(s, to, moved.value);
    s->keys[to].ino = moved.ino;
    return true;
}

static void run_txn(struct sim_state *s, const struct kv_txn_spec *spec,
                    bool is_checked, struct kv_txn_result *ret)
{
    ret->succeeded = true;
    for (size_t i = 0; i < spec->compares_count; i++) {
        ret->succeeded &= holds(s, &spec->compares[i]);
    }
    const struct kv_op *ops = ret->succeeded ? spec->success : spec->failure;
    const size_t count =
        ret->succeeded ? spec->success_count : spec->failure_count;
    struct kv_op_result *results =
        arena_new(&sim.memory, count, sizeof *results);
    for (size_t i = 0; i < count; i++) {
        const struct kv_op *op = &ops[i];
        results[i].type = op->type;
        if (op->type == KV_OP_PUT) {
            run_put(s, &op->put, i + 1 < count ? op + 1 : NULL, is_checked);
        } else if (op->type == KV_OP_DELETE_RANGE) {
            results[i].delete_range.deleted =
                delete_key(s, sim_key_index(op->delete_range.keys.key));
        } else if (op->type == KV_OP_RANGE) {
            struct kv_item *items =
                arena_new(&sim.memory, SIM_KEYS, sizeof *items);
            must(sim_store_range(&op->range, items, &results[i].range) ==
                 ST_OK);
        } else if (op->type == KV_OP_MOVE) {
            results[i].move.moved = run_move(s, &op->move);
        } else {
            struct kv_txn_result *inner =
                arena_new(&sim.memory, 1, sizeof *inner);
            must(op->type == KV_OP_TXN);
            run_txn(s, op->txn, is_checked, inner);
            results[i].txn = inner;
        }
    }
    ret->results = results;
    ret->results_count = count;
}

void sim_store_txn(const struct kv_txn_spec *spec, bool is_checked,
                   struct kv_txn_result *ret)
{
    struct sim_state *s = next_state();
    run_txn(s, spec, is_checked && !sim.has_garbage, ret);
    commit(s);
}

size_t sim_store_events(int64_t revision, struct kv_event events[SIM_KEYS])
{
    const struct sim_state *s = sim.history[revision];
    const struct sim_state *before = sim.history[revision - 1];
    size_t count = 0;
    for (size_t i = 0; before != NULL && i < SIM_KEYS; i++) {
        if (s->keys[i].mod_revision == revision) {
            events[count++] = (struct kv_event){.item = sim_item(s, i)};
        } else if (s->keys[i].mod_revision != before->keys[i].mod_revision) {
            events[count++] = (struct kv_event){
                .type = KV_EVENT_DELETE,
                .item = {.key = sim_key(i), .mod_revision = revision}};
        }
    }
    return count;
}
