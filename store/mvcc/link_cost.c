#include "store/mvcc/link_cost.h"

#include "lib/base/codec.h"
#include "lib/kv/links.h"
#include "store/large/chunks.h"

#define RECORD_NAME      "linked"
#define VERSION_OVERHEAD 256U

uint64_t linked_bytes(const struct store *s)
{
    const struct bytes record = store_record(s, RECORD_NAME);
    return record.size == sizeof(uint64_t) ? get_u64(record.data) : 0;
}

enum status linked_bytes_change(struct store *s, uint64_t removed,
                                uint64_t added, struct fault *reterr)
{
    if (removed == added) {
        return ST_OK;
    }
    const uint64_t sum = linked_bytes(s) + added;
    uint8_t record[sizeof sum];
    put_u64(record, sum > removed ? sum - removed : 0);
    return store_set_record(s, RECORD_NAME,
                            (struct bytes){record, sizeof record}, reterr);
}

size_t linked_pieced_min(const struct store *s)
{
    return store_format(s) >= FORMAT_LINKS_PER_FILE ? LINKED_PIECED_MIN
                                                    : FILE_PIECED_MIN;
}

static uint64_t limit(bool adds_names)
{
    return LINKED_BYTES_MAX / (adds_names ? 2 : 1);
}

struct estimate {
    const struct store *store;
    bool has_links;
    struct link_cost cost;
    struct fault *reterr;
};

/* Adds to e->cost the extra bytes that changing `key` takes because of hard
 * links. `put` is NULL if the operation is not a put. */
static enum status add_key(struct estimate *e, struct bytes key,
                           const struct kv_put *put, bool adds_name)
{
    const struct store *s = e->store;
    struct version v;
    bool found = false;
    if (key.size == 0 || (!e->has_links && !adds_name)) {
        return ST_OK;
    }
    const enum status st =
        find_live(s, key, s->state.numbers.revision, &found, &v, e->reterr);
    if (st != ST_OK || !found) {
        return st;
    }
    const struct kv_link link = kv_link_of(v.attrs, v.mod_revision);
    const uint64_t had = link.count > 1 ? link.count : 0;
    const uint64_t names = !adds_name ? had : had > 0 ? had + 1 : 2;
    uint64_t value = v.value_size, attrs = v.attrs.size;
    if (put != NULL && kv_put_writes_in_place(put, &link)) {
        value = put->ignore_value ? value : put_value_size(put);
        attrs = put->set_attrs ? put->attrs.size : attrs;
    }
    const uint64_t before = had * linked_bytes_of(&v);
    const uint64_t after = names * (value + attrs);
    e->cost.growth += after > before ? after - before : 0;
    e->cost.written += names * (VERSION_OVERHEAD + key.size + attrs +
                                (value < linked_pieced_min(s) ? value : 0));
    e->cost.exceeds |= after > before && after > limit(adds_name);
    e->cost.adds_names |= adds_name;
    return ST_OK;
}

static enum status add_txn(struct estimate *e, const struct kv_txn_spec *txn)
{
    const size_t count = txn->success_count + txn->failure_count;
    enum status st = ST_OK;
    for (size_t i = 0; i < count && st == ST_OK; i++) {
        const struct kv_op *op = i < txn->success_count
                                     ? &txn->success[i]
                                     : &txn->failure[i - txn->success_count];
        switch (op->type) {
        case KV_OP_RANGE:
            break;
        case KV_OP_PUT:
            st = add_key(e, op->put.key, &op->put, false);
            break;
        case KV_OP_DELETE_RANGE:
            st = add_key(e, op->delete_range.keys.key, NULL, false);
            break;
        case KV_OP_TXN:
            st = add_txn(e, op->txn);
            break;
        case KV_OP_MOVE:
            st = add_key(e, op->move.from, NULL, op->move.link);
            st = st == ST_OK ? add_key(e, op->move.to, NULL, false) : st;
            break;
        }
    }
    return st;
}

enum status link_cost_of(const struct store *s, const struct kv_txn_spec *txn,
                         struct link_cost *ret, struct fault *reterr)
{
    struct estimate e = {
        .store = s, .has_links = linked_bytes(s) > 0, .reterr = reterr};
    const enum status st = add_txn(&e, txn);
    *ret = e.cost;
    return st;
}

bool link_cost_fits(const struct store *s, const struct link_cost *cost)
{
    if (store_format(s) >= FORMAT_LINKS_PER_FILE) {
        return !cost->exceeds;
    }
    return cost->growth == 0 ||
           linked_bytes(s) + cost->growth <= limit(cost->adds_names);
}

uint64_t link_cost_written(const struct store *s, const struct kv_txn_spec *txn)
{
    struct link_cost cost;
    return link_cost_of(s, txn, &cost, NULL) == ST_OK ? cost.written : 0;
}
