/* The mirror's reads: from the copy, or from the cluster. */

#include "client/mirror/requests.h"

#include "client/client.h"
#include "client/message.h"
#include "lib/kv/locks.h"
#include "lib/proto/extension.h"

/* TIMES_MS is how long a serializable read waits for a directory's times. After
 * a failed fetch, such reads use the estimated times for TIMES_PAUSE_MS. */
#define TIMES_MS       1000
#define TIMES_PAUSE_MS 5000
#define LARGE_MIN      (UINT64_C(64) << 10)

/* --- fetching data for reads --- */

/* Returns true if the error may be caused by a switch to another server, or by
 * a restore, since the request was sent. */
static bool is_outdated(const struct mirror_request *req, enum status st)
{
    return req->epoch != req->mirror->epoch &&
           (st == ST_UNSUPPORTED || st == ST_FUTURE_REVISION || st == ST_IO);
}

static void accept_value(struct mirror_request *req, struct mirror_entry *e,
                         const struct kv_item *item)
{
    struct mirror_keys *k = &req->mirror->keys;
    const struct kv_range *r = &req->inner.range;
    if (r->result.value_offset == 0) {
        mirror_keep_value(k, e, item->value);
    } else if (e->value_base == r->spec.value_base) {
        mirror_extend_value(k, e, r->result.value_offset, item->value);
    }
}

static void fetched(struct kv_call *call)
{
    struct mirror_request *req =
        container_of(call, struct mirror_request, inner.range.call);
    struct mirror *m = req->mirror;
    const struct kv_range_result *r = &req->inner.range.result;
    if (req->call == NULL) {
        mirror_request_free(req);
        return;
    }
    if (call->status == ST_COMPACTED || call->status == ST_FUTURE_REVISION ||
        is_outdated(req, call->status)) {
        mirror_sync_request(req);
        return;
    }
    if (call->status != ST_OK) {
        mirror_respond(req, call->status);
        return;
    }
    bool is_same = r->items_count > 0;
    for (size_t i = 0; i < r->items_count; i++) {
        const struct kv_item *item = &r->items[i];
        struct mirror_entry *e = mirror_find(&m->keys, item->key);
        if (e != NULL && mirror_is_version(e, item)) {
            accept_value(req, e, item);
            continue;
        }
        is_same = false;
        if (e != NULL && e->mod_revision == item->mod_revision &&
            req->epoch == m->epoch && mirror_is_loaded(m) &&
            !kv_is_lock(item->key)) {
            mirror_distrust(m);
        }
    }
    /* The fetched keys may be newer than the mirror's. Unless they are known to
     * be the same versions, wait until the mirror has reached the response's
     * revision. */
    is_same &= req->holds || keys_single(&req->inner.range.spec.keys);
    mirror_wait_for(req, is_same ? 0 : call->header.revision);
}

static void send_range(struct mirror_request *req, struct kv_range_spec spec,
                       void (*done)(struct kv_call *call))
{
    buf_clear(&req->from);
    buf_append(&req->from, spec.keys.key);
    buf_clear(&req->end);
    buf_append(&req->end, spec.keys.end);
    spec.keys = (struct kv_keys){buf_bytes(&req->from), buf_bytes(&req->end)};
    spec.lock_scope = mirror_lock_scope(req->mirror, spec.keys);
    int64_t ms = mirror_left_ms(req);
    if ((spec.group_itself || spec.grouped) && spec.serializable) {
        /* This request fetches directory timestamps. Use a short timeout,
         * because a serializable read can fall back on the mirror's estimates
         * of them. */
        ms = ms / 2 < TIMES_MS ? (ms + 1) / 2 : TIMES_MS;
    }
    req->inner.range = (struct kv_range){
        .call = {.done = done, .timeout_ms = ms}, .spec = spec};
    req->stage = REQUEST_FETCHING;
    mirror_renew_leases(req->mirror, spec.keys.key);
    kv_range(req->mirror->remote, &req->inner.range);
}

/* Fetches values that are not cached. Watch events from a keelfs member
 * (MIRROR_FEED_NATIVE) carry no values, so a key that changes often could be
 * outdated again after every fetch. From the second attempt on, the mirror's
 * watch is therefore paused during the fetch. */
void mirror_fetch(struct mirror_request *req, struct kv_keys keys,
                  int64_t limit)
{
    struct mirror *m = req->mirror;
    const struct mirror_entry *e =
        keys_single(&keys) ? mirror_find(&m->keys, keys.key) : NULL;
    if (e != NULL && !req->fetched) {
        mirror_read_ahead(m, e);
    }
    mirror_hold_events(req, req->fetched && mirror_is_native(m) &&
                                mirror_is_loaded(m));
    req->fetched = true;
    send_range(
        req,
        (struct kv_range_spec){.keys = keys,
                               .limit = limit,
                               .revision = req->holds ? m->revision : 0,
                               .serializable = mirror_is_native(m),
                               .value_base = e == NULL ? 0 : e->value_base},
        fetched);
}

const struct mirror_entry *
mirror_missing_small_value(const struct mirror_request *req)
{
    if (req->is_txn || mirror_leasable_key(req).size == 0) {
        return NULL;
    }
    const struct kv_range_spec *spec = &range_of(req)->spec;
    const bool wants_one_value = keys_single(&spec->keys) && !spec->keys_only &&
                                 !spec->count_only && !spec->grouped &&
                                 !spec->authors;
    const struct mirror_entry *e =
        wants_one_value ? mirror_find(&req->mirror->keys, spec->keys.key)
                        : NULL;
    return e != NULL && !mirror_has_value(e) && e->size < LARGE_MIN ? e : NULL;
}

/* --- forwarding reads of older revisions to the cluster --- */

/* Copies the items, and gives each directory the inode number that its marker
 * has now. */
static void copy_items(struct mirror_request *req, struct kv_range_result *r)
{
    struct kv_item *items =
        r->items_count == 0
            ? NULL
            : arena_new(&req->arena, r->items_count, sizeof items[0]);
    for (size_t i = 0; i < r->items_count; i++) {
        items[i] = r->items[i];
        if (items[i].group) {
            const struct mirror_entry *marker =
                mirror_find(&req->mirror->keys, items[i].key);
            items[i].ino = marker == NULL ? 0 : marker->ino;
        }
    }
    r->items = items;
}

/* Returns true if the response of a forwarded read is worth keeping. A refusal
 * may concern what is kept already. */
static bool may_keep(const struct mirror_request *req, enum status st)
{
    if (st == ST_COMPACTED || st == ST_DENIED) {
        mirror_past_clear(&req->mirror->past);
    }
    return st == ST_OK && req->epoch == req->mirror->epoch;
}

static void forward_range_done(struct kv_call *call)
{
    struct mirror_request *req =
        container_of(call, struct mirror_request, inner.range.call);
    if (req->call == NULL) {
        mirror_request_free(req);
        return;
    }
    if (is_outdated(req, call->status)) {
        mirror_wait_for(req, 0);
        return;
    }
    if (may_keep(req, call->status)) {
        mirror_past_note(req->mirror, &range_of(req)->spec,
                         &req->inner.range.result, false);
    }
    range_of(req)->result = req->inner.range.result;
    copy_items(req, &range_of(req)->result);
    mirror_respond(req, call->status);
}

static bool only_reads(const struct kv_txn *txn)
{
    return !txn->is_probe && message_txn_is_read(&txn->spec);
}

static void forward_txn_done(struct kv_call *call)
{
    struct mirror_request *req =
        container_of(call, struct mirror_request, inner.txn.call);
    if (req->call == NULL) {
        mirror_request_free(req);
        return;
    }
    if (is_outdated(req, call->status)) {
        mirror_wait_for(req, 0);
        return;
    }
    const struct kv_txn_spec *spec = &txn_of(req)->spec;
    const bool keeps = may_keep(req, call->status) && only_reads(txn_of(req));
    txn_of(req)->result = req->inner.txn.result;
    for (size_t i = 0;
         call->status == ST_OK && i < txn_of(req)->result.results_count; i++) {
        /* The cast is safe: the client allocated these results for this
         * call. */
        struct kv_op_result *r =
            (struct kv_op_result *)(uintptr_t)&txn_of(req)->result.results[i];
        if (keeps) {
            mirror_past_note(req->mirror, &spec->success[i].range, &r->range,
                             true);
        }
        if (r->type == KV_OP_RANGE) {
            copy_items(req, &r->range);
        }
    }
    mirror_respond(req, call->status);
}

bool mirror_reads_history(const struct mirror_request *req)
{
    const struct kv_txn_spec *spec = &txn_of(req)->spec;
    for (size_t i = 0; i < spec->success_count; i++) {
        const struct kv_op *op = &spec->success[i];
        if (op->type == KV_OP_RANGE && op->range.revision > 0 &&
            op->range.revision != req->mirror->revision) {
            return true;
        }
    }
    return false;
}

static bool recall(struct mirror_request *req, const struct kv_range_spec *spec,
                   struct kv_range_result *ret)
{
    const bool is_known = mirror_past_find(req->mirror, spec, ret);
    if (is_known) {
        copy_items(req, ret);
    }
    return is_known;
}

static bool recall_txn(struct mirror_request *req)
{
    struct kv_txn *txn = txn_of(req);
    const size_t count = txn->spec.success_count;
    struct kv_op_result *results =
        arena_new(&req->arena, count + 1, sizeof *results);
    bool is_known = only_reads(txn);
    for (size_t i = 0; is_known && i < count; i++) {
        results[i].type = KV_OP_RANGE;
        is_known = recall(req, &txn->spec.success[i].range, &results[i].range);
    }
    if (is_known) {
        txn->result = (struct kv_txn_result){true, results, count};
    }
    return is_known;
}

static void forward_range(struct mirror_request *req)
{
    struct kv_range *r = range_of(req);
    if (recall(req, &r->spec, &r->result) ||
        mirror_past_take_value(req->mirror, &req->arena, &r->spec,
                               &r->result)) {
        mirror_respond(req, ST_OK);
        return;
    }
    req->inner.range = (struct kv_range){
        .call = {.done = forward_range_done, .timeout_ms = mirror_left_ms(req)},
        .spec = r->spec};
    req->stage = REQUEST_FETCHING;
    kv_range(req->mirror->remote, &req->inner.range);
}

void mirror_forward_txn(struct mirror_request *req)
{
    if (recall_txn(req)) {
        mirror_respond(req, ST_OK);
        return;
    }
    req->inner.txn = (struct kv_txn){
        .call = {.done = forward_txn_done, .timeout_ms = mirror_left_ms(req)},
        .is_probe = txn_of(req)->is_probe,
        .probe_bytes = txn_of(req)->probe_bytes,
        .id = txn_of(req)->id,
        .spec = txn_of(req)->spec};
    req->stage = REQUEST_SENT;
    kv_txn(req->mirror->remote, &req->inner.txn);
}

/* --- serving reads of the current revision --- */

/* Stores the times of directory `name`, which were fetched at `revision`.
 * `item` is NULL if the server returned no times. */
static void accept_times(struct mirror *m, struct bytes name,
                         const struct kv_item *item, int64_t revision)
{
    struct mirror_group *g = mirror_group_find(&m->keys, name);
    if (g == NULL || g->revision > revision) {
        return;
    }
    g->exact = true;
    /* If the directory has been deleted meanwhile, the server returns it
     * without an inode number and with an inexact time. In that case, keep the
     * timestamps that `g` has estimated from events. */
    if (item != NULL && item->mtime_ns != 0 && item->ino != 0) {
        g->mtime_ns = item->mtime_ns;
        g->written_ns = item->written_ns;
        g->changed_ns = item->changed_ns;
    }
}

/* Handles the response to a request for directory times. If the server returns
 * none, or denies the request, reads keep returning the times that the mirror
 * estimated from events. */
static void times_done(struct kv_call *call)
{
    struct mirror_request *req =
        container_of(call, struct mirror_request, inner.range.call);
    struct mirror *m = req->mirror;
    const struct kv_range_spec *spec = &req->inner.range.spec;
    const struct kv_range_result *r = &req->inner.range.result;
    if (req->call == NULL) {
        mirror_request_free(req);
        return;
    }
    if (spec->serializable && call->status != ST_OK &&
        call->status != ST_CANCELED && m->state != MIRROR_STOPPED) {
        m->times_ns = loop_now_ns() + TIMES_PAUSE_MS * MS_NS;
    } else if (call->status != ST_OK && call->status != ST_DENIED) {
        mirror_respond(req, call->status);
        return;
    } else if (call->status == ST_OK && req->epoch == m->epoch) {
        if (spec->group_itself) {
            accept_times(m, spec->keys.key, NULL, call->header.revision);
        }
        for (size_t i = 0; i < r->items_count; i++) {
            const struct kv_item *item = &r->items[i];
            if (item->group) {
                accept_times(m, item->key, item, call->header.revision);
            }
        }
    }
    mirror_wait_for(req, 0);
}

static bool is_estimate(const struct mirror *m, struct bytes name)
{
    const struct mirror_group *g = mirror_group_find(&m->keys, name);
    return g != NULL && !g->exact;
}

/* Returns true if a listing should fetch the timestamps of its subdirectories
 * from the server. A serializable listing needs them all. A linearizable
 * listing needs none, but fetching them now saves a program such as find one
 * round trip per subdirectory. The server's response also lists the files, so a
 * linearizable listing fetches them only if many of its entries are
 * directories. */
static bool wants_listed_times(struct mirror *m,
                               const struct kv_range_spec *page)
{
    scoped_arena arena = {0};
    struct kv_range_result r;
    size_t estimates = 0;
    must(mirror_query(&m->keys, &arena, page, &r));
    for (size_t i = 0; i < r.items_count; i++) {
        estimates += r.items[i].group && is_estimate(m, r.items[i].key);
    }
    return page->serializable ? estimates > 0
                              : estimates > 2 && 4 * estimates >= r.items_count;
}

/* Starts fetching directory timestamps, which watch events do not carry, if the
 * request needs them. Returns true if the request must wait for them. They are
 * fetched for a read of a single directory, and for the listings that
 * wants_listed_times() selects. As long as a server responds, even serializable
 * reads fetch them, because the kernel caches the results of such reads. */
bool mirror_fetches_times(struct mirror_request *req,
                          const struct kv_range_spec *spec, bool serializable)
{
    struct mirror *m = req->mirror;
    if (m->plain || req->requested_times || !spec->grouped ||
        (serializable &&
         (!mirror_is_loaded(m) || !mirror_is_native(m) ||
          loop_now_ns() < m->times_ns ||
          client_reach(m->options.client, NULL) != CLIENT_CONNECTED))) {
        return false;
    }
    struct kv_range_spec page = {
        .keys = spec->keys, .keys_only = true, .serializable = serializable};
    if (spec->group_from + 1 == spec->keys.key.size &&
        is_estimate(m, spec->keys.key)) {
        page.limit = 1;
        page.group_itself = req->requested_times = true;
    } else if (mirror_is_native(m) && spec->limit > 0 &&
               spec->limit <= EXTENSION_PAGE_MAX) {
        page.limit = spec->limit;
        page.grouped = page.count_bounded = true;
        page.group_from = spec->group_from;
        req->requested_times = wants_listed_times(m, &page);
    }
    if (req->requested_times) {
        send_range(req, page, times_done);
    }
    return req->requested_times;
}

/* Loads the file lock records for the first request that needs them. They are
 * read at the mirror's revision. The mirror first catches up with the cluster,
 * because an old revision may have been compacted. */
static void load_locks(struct mirror_request *req)
{
    struct mirror *m = req->mirror;
    if (req->fetched || m->feed_kind == MIRROR_FEED_NARROW) {
        mirror_respond(req, ST_DENIED);
    } else if (req->needs == 0 || !mirror_is_loaded(m)) {
        mirror_sync_request(req);
    } else {
        req->fetched = true;
        mirror_feed_locks(m);
    }
}

/* Whether the range asks for a large value by the revision that wrote it, and
 * the key still has it. A mount does that at the first read of a handle. */
static bool names_current_value(const struct mirror *m,
                                const struct kv_range_spec *spec)
{
    const struct mirror_entry *e =
        keys_single(&spec->keys) ? mirror_find(&m->keys, spec->keys.key) : NULL;
    return e != NULL && e->mod_revision == spec->revision &&
           e->size >= LARGE_MIN && !spec->keys_only && !spec->grouped;
}

void mirror_read_range(struct mirror_request *req)
{
    struct mirror *m = req->mirror;
    struct kv_range *range = range_of(req);
    const int64_t revision = range->spec.revision;
    if (kv_are_locks(&range->spec.keys) && !m->has_locks) {
        load_locks(req);
    } else if (range->spec.time_ns != 0 || range->spec.quota) {
        mirror_is_native(m) ? forward_range(req)
                            : mirror_respond(req, ST_UNSUPPORTED);
    } else if (revision > mirror_current_revision(m)) {
        mirror_respond(req, ST_FUTURE_REVISION);
    } else if ((revision > 0 && revision != m->revision &&
                !names_current_value(m, &range->spec)) ||
               (range->spec.authors &&
                !m->plain)) { /* the copy has no authors */
        forward_range(req);
    } else if (mirror_fetches_times(req, &range->spec,
                                    range->spec.serializable)) {
        return;
    } else if (mirror_query(&m->keys, &req->arena, &range->spec,
                            &range->result)) {
        if (!range->spec.serializable &&
            !mirror_past_is_confirmed(m, revision)) {
            mirror_past_confirm(m, revision);
        }
        mirror_respond(req, ST_OK);
    } else {
        mirror_fetch(req, range->spec.keys, range->spec.limit);
    }
}
