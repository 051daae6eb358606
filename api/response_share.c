#include "api/response_share.h"

#include <stdlib.h>

#include "api/auth/internal.h"
#include "api/services/slices.h"

#define MIB (UINT64_C(1) << 20)
/* What an item takes in a response besides its key, value and attributes. */
#define ITEM_BYTES 48
/* What a waiting call retains besides its request. */
#define CALL_BYTES 4096
/* The least that a write reserves for each of its results. */
#define RESULT_BYTES 1024
/* A list within these bounds does not wait for longer ones. */
#define PAGE_KEYS  16384
#define PAGE_BYTES (2 << 20)

/* --- the limits --- */

static uint64_t lower(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* A transaction can read one key many times, so its response is also limited to
 * a multiple of what is stored. */
static uint64_t response_max(struct api *a, bool is_txn)
{
    const uint64_t value = a->options.value_bytes_max + MIB;
    const uint64_t share = a->options.memory_bytes / 4;
    return lower(share > value ? share : value,
                 is_txn ? 64 * MIB + 4 * api_status(a)->used_bytes
                        : UINT64_MAX);
}

static bool is_root(const struct api_call *c)
{
    struct auth_facts facts = {.is_root = false};
    if (c->api->auth != NULL && c->identity.caller.user.size > 0) {
        auth_facts(c->api->auth->auth, c->identity.caller.user, &facts);
    }
    return facts.is_root;
}

/* Returns false, and fails the call, if the response is too large. */
static bool check_size(struct api_call *c, uint64_t bytes, bool is_txn)
{
    if (bytes > MIB && bytes > response_max(c->api, is_txn)) {
        api_fail_status(c, ST_RESPONSE_LIMIT);
        return false;
    }
    return true;
}

bool api_share_hold(struct api_call *c, size_t bytes, bool is_txn)
{
    grpc_claim_gather(&c->claim, bytes);
    return check_size(c, bytes, is_txn);
}

/* --- waiting --- */

static void submit_range(struct grpc_claim *claim)
{
    struct api_call *c = container_of(claim, struct api_call, claim);
    api_submit_range(c, c->range.call.done);
}

static void submit_txn(struct grpc_claim *claim)
{
    struct api_call *c = container_of(claim, struct api_call, claim);
    api_submit_txn(c, c->txn.call.done);
}

static void submit_lease(struct grpc_claim *claim)
{
    struct api_call *c = container_of(claim, struct api_call, claim);
    api_submit_lease(c, c->lease.call.done);
}

/* Returns false if the call now waits for `submit`, or has failed. */
static bool has_memory(struct api_call *c, struct grpc_need need,
                       void (*submit)(struct grpc_claim *))
{
    grpc_call_set_user(c->grpc, c->identity.caller.user);
    if (grpc_claim_try(&c->claim, c->grpc, need)) {
        return true;
    }
    need.is_root = is_root(c);
    if (need.is_root && grpc_claim_try(&c->claim, c->grpc, need)) {
        return true;
    }
    c->claim.on_room = submit;
    if (!grpc_claim_wait(&c->claim, CALL_BYTES + c->message.size)) {
        api_fail_status(c, ST_TOO_MANY);
    }
    return false;
}

/* --- results --- */

static uint64_t items_bytes(const struct kv_item *items, size_t count)
{
    uint64_t bytes = 0;
    for (size_t i = 0; items != NULL && i < count; i++) {
        bytes += ITEM_BYTES + items[i].key.size + items[i].value.size +
                 items[i].attrs.size;
    }
    return bytes;
}

/* NOLINTNEXTLINE(misc-no-recursion): KV_TXN_DEPTH_MAX limits the depth */
static uint64_t txn_bytes(const struct kv_txn_result *t)
{
    uint64_t bytes = 0;
    for (size_t i = 0; i < t->results_count; i++) {
        const struct kv_op_result *r = &t->results[i];
        if (r->type == KV_OP_RANGE) {
            bytes += items_bytes(r->range.items, r->range.items_count);
        } else if (r->type == KV_OP_PUT) {
            bytes += items_bytes(r->put.prev, 1);
        } else if (r->type == KV_OP_DELETE_RANGE) {
            bytes += items_bytes(r->delete_range.prevs,
                                 (size_t)r->delete_range.deleted);
        } else if (r->type == KV_OP_TXN) {
            bytes += txn_bytes(r->txn);
        }
    }
    return bytes;
}

static bool takes_range(struct api_call *c, bool is_part)
{
    const struct kv_range_result *r = &c->range.result;
    const struct grpc_need need = {
        .kind = is_part                                   ? GRPC_NEED_PART
                : c->range.spec.slice_bytes == PAGE_BYTES ? GRPC_NEED_PAGE
                                                          : GRPC_NEED_RESPONSE,
        .bytes = items_bytes(r->items, r->items_count),
        .is_read = true};
    return check_size(c, need.bytes, false) &&
           has_memory(c, need, submit_range);
}

/* Before a list waits for other lists, one larger slice shows whether it is
 * long at all. Returns true if that slice is now being read. */
static bool retries_as_page(struct api_call *c)
{
    struct kv_range_spec *spec = &c->range.spec;
    const struct kv_range_result *r = &c->range.result;
    const struct grpc_need need = {
        .kind = GRPC_NEED_PART, .bytes = items_bytes(r->items, r->items_count)};
    grpc_call_set_user(c->grpc, c->identity.caller.user);
    if (spec->slice_bytes == PAGE_BYTES ||
        grpc_claim_try(&c->claim, c->grpc, need)) {
        return false;
    }
    spec->slice_keys = PAGE_KEYS;
    spec->slice_bytes = PAGE_BYTES;
    submit_range(&c->claim);
    return true;
}

bool api_share_takes_range(struct api_call *c)
{
    return takes_range(c, false);
}

/* A page that is complete in its first slice is no long response, although
 * further slices count the rest of its range. */
bool api_share_takes_slice(struct api_call *c)
{
    const struct kv_range_spec *spec = &c->range.spec;
    const struct kv_range_result *r = &c->range.result;
    const bool is_full =
        spec->count_only ||
        (spec->limit > 0 && (int64_t)r->items_count == spec->limit);
    const bool is_counting =
        spec->count_only || (spec->limit == 1 && spec->keys_only);
    const bool is_first = c->claim.gathered == 0;
    if (!is_first && is_counting && c->claim.need.kind != GRPC_NEED_PART) {
        return true; /* the first slice has reserved the memory */
    }
    const bool is_part = !is_first || (r->next.size > 0 && !is_full);
    if ((is_first && is_part && retries_as_page(c)) ||
        !takes_range(c, is_part)) {
        return false;
    }
    if (!is_part && r->next.size > 0) {
        grpc_claim_reserve(&c->claim);
    }
    return true;
}

bool api_share_takes_lease(struct api_call *c)
{
    const struct kv_lease_result *r = &c->lease.result;
    uint64_t bytes = 2 * sizeof *r->ids * r->ids_count;
    for (size_t i = 0; i < r->keys_count; i++) {
        bytes += r->keys[i].size + sizeof(uint32_t);
    }
    return has_memory(c, (struct grpc_need){.bytes = bytes, .is_read = true},
                      submit_lease);
}

static bool is_incomplete(const struct kv_txn_result *t)
{
    for (size_t i = 0; i < t->results_count; i++) {
        if (t->results[i].type == KV_OP_RANGE &&
            t->results[i].range.next.size > 0) {
            return true;
        }
    }
    return false;
}

bool api_share_takes_txn(struct api_call *c)
{
    const uint64_t bytes = txn_bytes(&c->txn.result);
    if (!check_size(c, bytes, true)) {
        return false;
    }
    if (!c->is_write) {
        const struct grpc_need need = {.kind = is_incomplete(&c->txn.result)
                                                   ? GRPC_NEED_PART
                                                   : GRPC_NEED_RESPONSE,
                                       .bytes = bytes,
                                       .is_read = true};
        return has_memory(c, need, submit_txn);
    }
    grpc_call_set_user(c->grpc, c->identity.caller.user);
    if (grpc_call_force(c->grpc, bytes)) {
        return true;
    }
    /* The data has grown far beyond the reservations, and the member is about
     * to run out of memory. A timeout says that the write may be committed. */
    grpc_call_report(c->grpc, GRPC_LIMIT_RESPONSE_MEMORY,
                     "dropped the response to a committed write: unsent "
                     "responses are about to exceed " GRPC_MEMORY_SETTING);
    api_fail_status(c, ST_TIMEOUT);
    return false;
}

bool api_share_takes_events(struct grpc_claim *claim, struct grpc_call *grpc,
                            const struct kv_event *events, size_t count)
{
    struct grpc_need need = {.kind = GRPC_NEED_EVENTS, .is_read = true};
    for (size_t i = 0; i < count; i++) {
        need.bytes +=
            items_bytes(&events[i].item, 1) + items_bytes(events[i].prev, 1);
    }
    need.is_overhang =
        count > 0 &&
        events[0].item.mod_revision == events[count - 1].item.mod_revision &&
        need.bytes + RESULT_BYTES > grpc_call_window(grpc);
    if (count == 0 || grpc_claim_try(claim, grpc, need)) {
        grpc_claim_release(claim);
        return true;
    }
    (void)grpc_claim_wait(claim, 0); /* which cannot fail */
    return false;
}

/* --- the size of a write's response, before it is proposed --- */

struct estimate {
    uint64_t bytes;
    struct buf ranges;   /* of struct kv_op: they must be read to be measured */
    struct kv_txn write; /* while c->txn reads them */
};

static void add_result(struct api *a, struct estimate *e,
                       struct kv_range_spec range)
{
    struct kv_item item;
    const struct bytes key = range.keys.key;
    e->bytes += RESULT_BYTES;
    if (range.count_only ||
        (range.keys_only && (keys_single(&range.keys) || range.limit == 1))) {
        return;
    }
    if (keys_single(&range.keys) && range.revision <= 0 && key.size > 0 &&
        key.data[key.size - 1] != '/') {
        e->bytes += kv_peek(a->kv, key, &item) ? item.value_size : 0;
        return;
    }
    struct kv_op op = {.type = KV_OP_RANGE, .range = range};
    op.range.serializable = op.range.count_bounded = true;
    op.range.sort_order = KV_SORT_NONE;
    op.range.sort_target = KV_SORT_KEY;
    api_slices_bound(&op.range, !range.grouped);
    buf_append(&e->ranges, (struct bytes){(const uint8_t *)&op, sizeof op});
}

/* Adds the results of both branches, unless `e` is NULL. Returns whether either
 * branch writes. */
/* NOLINTNEXTLINE(misc-no-recursion): KV_TXN_DEPTH_MAX limits the depth */
static bool add_results(struct api *a, struct estimate *e,
                        const struct kv_txn_spec *t)
{
    bool writes = false;
    for (size_t i = 0; i < t->success_count + t->failure_count; i++) {
        const struct kv_op *op = i < t->success_count
                                     ? &t->success[i]
                                     : &t->failure[i - t->success_count];
        writes |= op->type == KV_OP_TXN ? add_results(a, e, op->txn)
                                        : op->type != KV_OP_RANGE;
        if (e == NULL) {
            continue;
        }
        if (op->type == KV_OP_RANGE) {
            add_result(a, e, op->range);
        } else if (op->type == KV_OP_PUT && op->put.prev_kv) {
            add_result(a, e, (struct kv_range_spec){.keys.key = op->put.key});
        } else if (op->type == KV_OP_DELETE_RANGE && op->delete_range.prev_kv) {
            add_result(a, e,
                       (struct kv_range_spec){.keys = op->delete_range.keys});
        }
    }
    return writes;
}

static void reserve_and_submit(struct api_call *c, uint64_t bytes)
{
    bytes = lower(bytes, c->api->options.memory_bytes / 8);
    if (has_memory(c, (struct grpc_need){.bytes = bytes}, submit_txn)) {
        grpc_claim_reserve(&c->claim);
        submit_txn(&c->claim);
    }
}

static void free_estimate(void *own)
{
    struct estimate *e = own;
    buf_fini(&e->ranges);
    free(e);
}

/* Ranges of more than one slice may hold the whole store. */
static void ranges_measured(struct kv_call *call)
{
    struct api_call *c = container_of(call, struct api_call, txn.call);
    if (!api_call_returned(c)) {
        return;
    }
    const struct estimate *e = c->own;
    const uint64_t bytes =
        call->status == ST_OK && !is_incomplete(&c->txn.result)
            ? txn_bytes(&c->txn.result)
            : lower(api_status(c->api)->used_bytes * c->txn.spec.success_count,
                    c->api->options.memory_bytes / 32);
    c->txn = e->write;
    reserve_and_submit(c, e->bytes + bytes);
}

void api_share_submit_txn(struct api_call *c, void (*done)(struct kv_call *))
{
    struct estimate e = {.bytes = 0};
    API_RECORD(txn, c);
    c->txn.call.done = done;
    c->is_write = add_results(c->api, NULL, &c->txn.spec);
    if (c->is_write) {
        (void)add_results(c->api, &e, &c->txn.spec);
    }
    if (e.ranges.size > 0) {
        e.write = c->txn;
        c->own = memcpy(xmalloc(sizeof e), &e, sizeof e);
        c->free_own = free_estimate;
        c->txn = (struct kv_txn){
            .spec = {.success = (const void *)e.ranges.data,
                     .success_count = e.ranges.size / sizeof(struct kv_op)}};
        api_submit_txn(c, ranges_measured);
    } else if (e.bytes > 0) {
        reserve_and_submit(c, e.bytes);
    } else {
        api_submit_txn(c, done);
    }
}
