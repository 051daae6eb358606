/* The mirror's requests, and their stages:
 *
 *   NEW --> SYNCING --revision known--> WAITING --copy has it--> completed
 *    |                                     ^  |
 *    |                    a value is missing  '--> FETCHING
 *    '--a write--> SENT --done--> WRITTEN --events delivered--> completed
 *                    |
 *                    '--a compare failed--> WAITING, and retried
 */

#include "client/mirror/internal.h"

#include <time.h>

#include "client/client.h"
#include "client/message.h"
#include "lib/kv/locks.h"
#include "lib/proto/extension.h"

#define REQUEST_MS 7000
/* TIMES_MS is how long a serializable read waits for a directory's times. After
 * a failed fetch, such reads use the estimated times for TIMES_PAUSE_MS. */
#define TIMES_MS       1000
#define TIMES_PAUSE_MS 5000
#define TICK_MS        200 /* interval for checking deadlines */

/* A read of the cluster's revision, shared by all requests that were waiting
 * when it was sent. */
struct sync {
    struct mirror *mirror;
    struct kv_range range;
    uint64_t number, epoch;
    /* The copy's revision when the read was sent, or 0 if the copy was not
     * verified then. */
    int64_t known;
    struct mirror_lease_request lease;
};

static struct mirror *mirror_of(struct kv *kv)
{
    return container_of(kv, struct mirror, kv);
}

int64_t mirror_wall_ns(void)
{
    struct timespec now;
    must(clock_gettime(CLOCK_REALTIME, &now) == 0);
    return now.tv_sec * INT64_C(1000000000) + now.tv_nsec;
}

void mirror_wake_at(struct mirror *m, int64_t at_ns)
{
    if (m->timer_ns == 0 || at_ns < m->timer_ns) {
        m->timer_ns = at_ns;
        loop_timer_at(m->timer, at_ns);
    }
}

void mirror_schedule(struct mirror *m)
{
    m->is_scheduled = true;
    loop_hook_want(&m->hook);
}

void mirror_revision_advanced(struct mirror *m)
{
    list_each (at, &m->requests) {
        const struct mirror_request *req =
            container_of(at, struct mirror_request, link);
        if (req->stage == REQUEST_WAITING &&
            (req->needs <= m->revision || m->is_narrow)) {
            mirror_schedule(m);
            return;
        }
    }
}

/* --- completing a request --- */

static void hold_events(struct mirror_request *req, bool hold)
{
    if (req->holds != hold && !req->mirror->stopping) {
        client_hold_events(req->mirror->options.client, hold);
    }
    req->holds = hold;
}

static void request_free(struct mirror_request *req)
{
    hold_events(req, false);
    list_remove(&req->link);
    arena_fini(&req->arena);
    buf_fini(&req->from);
    buf_fini(&req->end);
    free(req);
}

/* Returns true if the failed request is to be retried. A read that accepts the
 * last known state (kv_call.last_known) is retried until its deadline. */
static bool retries(const struct mirror_request *req, enum status st)
{
    const struct mirror *m = req->mirror;
    return (st == ST_NO_LEADER || st == ST_TIMEOUT ||
            (st == ST_CANCELED && req->is_recalled)) &&
           (req->stage == REQUEST_SYNCING || req->stage == REQUEST_FETCHING) &&
           req->call != NULL && req->call->last_known && !m->stopping &&
           mirror_has_last_known(m) && loop_now_ns() < req->deadline_ns;
}

/* Completes and frees the request, unless it is to be retried. The call's
 * `done` may submit other calls, and may free its own call. */
static void respond(struct mirror_request *req, enum status st)
{
    struct kv_call *call = req->call;
    if (retries(req, st)) {
        hold_events(req, false);
        req->stage = REQUEST_NEW;
        req->needs = 0;
        req->is_recalled = false;
        mirror_schedule(req->mirror);
        return;
    }
    /* Unlink the request first, so that the `done` callback cannot find it. */
    list_remove(&req->link);
    if (call != NULL) {
        call->status = st;
        call->header = req->mirror->header;
        if (mirror_is_stale(req->mirror)) {
            /* Report the copy's revision. m->header is not used, because it may
             * already have the revision of an unfinished load. */
            call->header.revision = req->mirror->revision;
        }
        call->state = NULL;
        call->done(call);
    }
    request_free(req);
}

/* Completes the call at the end of the loop iteration, because `done` must not
 * run while the mirror's caller is inside a mirror function. The request is not
 * freed. */
static void end_soon(struct mirror_request *req, enum status st)
{
    req->call->status = st;
    req->call->state = NULL;
    list_push(&req->mirror->finished, &req->call->link);
    req->call = NULL;
    mirror_schedule(req->mirror);
}

static bool end_calls(struct mirror *m)
{
    struct list *at;
    bool any = false;
    while ((at = list_pop(&m->finished)) != NULL) {
        struct kv_call *call = container_of(at, struct kv_call, link);
        call->header = m->header;
        call->done(call);
        any = true;
    }
    return any;
}

/* --- fetching data for reads --- */

static struct kv_range *range_of(const struct mirror_request *req)
{
    return container_of(req->call, struct kv_range, call);
}

static struct kv_txn *txn_of(const struct mirror_request *req)
{
    return container_of(req->call, struct kv_txn, call);
}

static int64_t left_ms(const struct mirror_request *req)
{
    const int64_t ms = (req->deadline_ns - loop_now_ns()) / NS_PER_MS;
    return ms > 0 ? ms : 1;
}

static void note_progress(struct mirror_request *req)
{
    const int64_t at_ns =
        loop_now_ns() + req->mirror->options.request_ms * NS_PER_MS;
    if (req->stage == REQUEST_FETCHING && req->inner.range.call.progress > 0) {
        req->inner.range.call.progress = 0;
        req->call->progress++;
        req->deadline_ns = at_ns > req->deadline_ns ? at_ns : req->deadline_ns;
    }
}

static void wait_for(struct mirror_request *req, int64_t revision)
{
    req->needs = revision > req->needs ? revision : req->needs;
    req->stage = REQUEST_WAITING;
    if (req->needs > req->mirror->revision ||
        req->epoch != req->mirror->epoch) {
        hold_events(req, false);
    }
    mirror_schedule(req->mirror);
}

/* Reads all keys again, because a response contradicts the local copy although
 * the client has not reconnected. */
static void distrust(struct mirror *m)
{
    m->is_intact = false;
    mirror_on_gap(m);
}

static void sync(struct mirror_request *req);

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
        request_free(req);
        return;
    }
    if (call->status == ST_COMPACTED || call->status == ST_FUTURE_REVISION ||
        is_outdated(req, call->status)) {
        sync(req);
        return;
    }
    if (call->status != ST_OK) {
        respond(req, call->status);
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
            req->epoch == m->epoch && m->is_loaded && !kv_is_lock(item->key)) {
            distrust(m);
        }
    }
    /* The fetched keys may be newer than the mirror's. Unless they are known to
     * be the same versions, wait until the mirror has reached the response's
     * revision. */
    is_same &= req->holds || keys_single(&req->inner.range.spec.keys);
    wait_for(req, is_same ? 0 : call->header.revision);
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
    int64_t ms = left_ms(req);
    if ((spec.group_itself || spec.grouped) && spec.serializable) {
        /* This request fetches directory timestamps. Use a short timeout,
         * because a serializable read can fall back on the mirror's estimates
         * of them. */
        ms = ms / 2 < TIMES_MS ? (ms + 1) / 2 : TIMES_MS;
    }
    req->inner.range = (struct kv_range){
        .call = {.done = done, .timeout_ms = ms}, .spec = spec};
    req->stage = REQUEST_FETCHING;
    kv_range(req->mirror->remote, &req->inner.range);
}

/* Fetches values that are not cached. Watch events from a keelfs member
 * (m->is_native) carry no values, so a key that changes often could be outdated
 * again after every fetch. From the second attempt on, the mirror's watch is
 * therefore paused during the fetch. */
static void fetch(struct mirror_request *req, struct kv_keys keys,
                  int64_t limit)
{
    struct mirror *m = req->mirror;
    const struct mirror_entry *e =
        keys_single(&keys) ? mirror_find(&m->keys, keys.key) : NULL;
    if (e != NULL && !req->fetched) {
        mirror_read_ahead(m, e);
    }
    hold_events(req, req->fetched && m->is_native && m->is_loaded);
    req->fetched = true;
    send_range(
        req,
        (struct kv_range_spec){.keys = keys,
                               .limit = limit,
                               .revision = req->holds ? m->revision : 0,
                               .serializable = m->is_native,
                               .value_base = e == NULL ? 0 : e->value_base},
        fetched);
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

static void forward_range_done(struct kv_call *call)
{
    struct mirror_request *req =
        container_of(call, struct mirror_request, inner.range.call);
    if (req->call == NULL) {
        request_free(req);
        return;
    }
    if (is_outdated(req, call->status)) {
        wait_for(req, 0);
        return;
    }
    range_of(req)->result = req->inner.range.result;
    copy_items(req, &range_of(req)->result);
    respond(req, call->status);
}

static void forward_txn_done(struct kv_call *call)
{
    struct mirror_request *req =
        container_of(call, struct mirror_request, inner.txn.call);
    if (req->call == NULL) {
        request_free(req);
        return;
    }
    if (is_outdated(req, call->status)) {
        wait_for(req, 0);
        return;
    }
    txn_of(req)->result = req->inner.txn.result;
    for (size_t i = 0;
         call->status == ST_OK && i < txn_of(req)->result.results_count; i++) {
        /* The cast is safe: the client allocated these results for this
         * call. */
        struct kv_op_result *r =
            (struct kv_op_result *)(uintptr_t)&txn_of(req)->result.results[i];
        if (r->type == KV_OP_RANGE) {
            copy_items(req, &r->range);
        }
    }
    respond(req, call->status);
}

static bool reads_history(const struct mirror_request *req)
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

static void forward_range(struct mirror_request *req)
{
    req->inner.range = (struct kv_range){
        .call = {.done = forward_range_done, .timeout_ms = left_ms(req)},
        .spec = range_of(req)->spec};
    req->stage = REQUEST_FETCHING;
    kv_range(req->mirror->remote, &req->inner.range);
}

static void forward_txn(struct mirror_request *req)
{
    req->inner.txn = (struct kv_txn){
        .call = {.done = forward_txn_done, .timeout_ms = left_ms(req)},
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
        request_free(req);
        return;
    }
    if (spec->serializable && call->status != ST_OK &&
        call->status != ST_CANCELED && !m->stopping) {
        m->times_ns = loop_now_ns() + TIMES_PAUSE_MS * NS_PER_MS;
    } else if (call->status != ST_OK && call->status != ST_DENIED) {
        respond(req, call->status);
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
    wait_for(req, 0);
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
    struct arena arena = {0};
    struct kv_range_result r;
    size_t estimates = 0;
    must(mirror_query(&m->keys, &arena, page, &r));
    for (size_t i = 0; i < r.items_count; i++) {
        estimates += r.items[i].group && is_estimate(m, r.items[i].key);
    }
    arena_fini(&arena);
    return page->serializable ? estimates > 0
                              : estimates > 2 && 4 * estimates >= r.items_count;
}

/* Starts fetching directory timestamps, which watch events do not carry, if the
 * request needs them. Returns true if the request must wait for them. They are
 * fetched for a read of a single directory, and for the listings that
 * wants_listed_times() selects. As long as a server responds, even serializable
 * reads fetch them, because the kernel caches the results of such reads. */
static bool fetches_times(struct mirror_request *req,
                          const struct kv_range_spec *spec, bool serializable)
{
    struct mirror *m = req->mirror;
    if (m->plain || req->requested_times || !spec->grouped ||
        (serializable &&
         (!m->is_loaded || !m->is_native || loop_now_ns() < m->times_ns ||
          client_reach(m->options.client, NULL) != CLIENT_CONNECTED))) {
        return false;
    }
    struct kv_range_spec page = {
        .keys = spec->keys, .keys_only = true, .serializable = serializable};
    if (spec->group_from + 1 == spec->keys.key.size &&
        is_estimate(m, spec->keys.key)) {
        page.limit = 1;
        page.group_itself = req->requested_times = true;
    } else if (m->is_native && spec->limit > 0 &&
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
    if (req->fetched || m->is_narrow) {
        respond(req, ST_DENIED);
    } else if (req->needs == 0 || !m->is_loaded) {
        sync(req);
    } else {
        req->fetched = true;
        mirror_feed_locks(m);
    }
}

static void read_range(struct mirror_request *req)
{
    struct mirror *m = req->mirror;
    struct kv_range *range = range_of(req);
    const int64_t revision = range->spec.revision;
    if (kv_are_locks(&range->spec.keys) && !m->has_locks) {
        load_locks(req);
    } else if (range->spec.time_ns != 0) {
        m->is_native ? forward_range(req) : respond(req, ST_UNSUPPORTED);
    } else if (revision > mirror_current_revision(m)) {
        respond(req, ST_FUTURE_REVISION);
    } else if ((revision > 0 && revision != m->revision) ||
               (range->spec.authors &&
                !m->plain)) { /* the copy has no authors */
        forward_range(req);
    } else if (fetches_times(req, &range->spec, range->spec.serializable)) {
        return;
    } else if (mirror_query(&m->keys, &req->arena, &range->spec,
                            &range->result)) {
        respond(req, ST_OK);
    } else {
        fetch(req, range->spec.keys, range->spec.limit);
    }
}

/* --- transactions --- */

static bool compares_lock_range(const struct kv_txn_spec *spec)
{
    for (size_t i = 0; i < spec->compares_count; i++) {
        const struct kv_keys *keys = &spec->compares[i].keys;
        if (kv_are_locks(keys) && !keys_single(keys)) {
            return true;
        }
    }
    return false;
}

static void written(struct kv_call *call)
{
    struct mirror_request *req =
        container_of(call, struct mirror_request, inner.txn.call);
    const enum status st = call->status;
    const struct kv_txn_result *r = &req->inner.txn.result;
    bool changed = true;
    const bool taken =
        st == ST_OK &&
        (req->plain
             ? mirror_plan_was_taken(&req->plan, r)
             : mirror_plan_was_done(&req->plan, &req->arena, r, &changed));
    const bool withdrawn =
        st == ST_NO_LEADER && req->epoch != req->mirror->epoch;
    if (taken && changed && call->header.revision <= req->mirror->revision) {
        /* The write was committed, but its events will never arrive, because
         * the mirror has meanwhile loaded all keys at that revision or a later
         * one. */
        respond(req, ST_TIMEOUT);
    } else if (taken && changed) {
        req->needs = call->header.revision;
        req->stage = REQUEST_WRITTEN;
    } else if (req->call == NULL) {
        request_free(req);
    } else if (withdrawn && left_ms(req) > 1) {
        /* The write was withdrawn after a reconnection. Retry it once the
         * mirror's keys have been verified against the cluster. */
        wait_for(req, 0);
    } else if (st == ST_OK) {
        req->done = taken;
        req->has_failed = !taken && !r->succeeded &&
                          txn_of(req)->spec.failure_count == 0 &&
                          compares_lock_range(&txn_of(req)->spec);
        wait_for(req, call->header.revision);
    } else {
        /* On stock etcd a move sends the keys' values, which may exceed the
         * request size limit. Report that as too many operations. */
        respond(req, st == ST_TOO_LARGE && req->plan.counts_count > 0
                         ? ST_TOO_MANY_OPS
                         : st);
    }
}

struct mirror_request *mirror_written(struct mirror *m, int64_t revision)
{
    list_each (at, &m->requests) {
        struct mirror_request *req =
            container_of(at, struct mirror_request, link);
        if (req->stage == REQUEST_WRITTEN && req->needs == revision) {
            return req;
        }
    }
    return NULL;
}

void mirror_end_lost_writes(struct mirror *m)
{
    list_each_safe (at, &m->requests) {
        struct mirror_request *req =
            container_of(at, struct mirror_request, link);
        if (req->stage == REQUEST_WRITTEN && !m->is_intact) {
            if (req->call != NULL) {
                end_soon(req, ST_TIMEOUT);
            }
            request_free(req);
        }
    }
}

void mirror_finish_write(struct mirror_request *req)
{
    struct mirror *m = req->mirror;
    struct kv_keys missing;
    enum status st = ST_OK;
    if (req->call != NULL && req->is_txn &&
        !mirror_plan_results(&m->keys, &req->arena, &req->plan,
                             &txn_of(req)->result, &missing)) {
        /* The transaction was committed, but the results of its read operations
         * cannot be built, because the values are not cached. */
        st = ST_TIMEOUT;
    }
    respond(req, st);
}

/* Returns a copy of the call's author, because the request to the cluster may
 * outlive the call. */
static struct bytes author_of(struct mirror_request *req)
{
    return arena_copy(&req->arena, req->call->author);
}

static void send(struct mirror_request *req)
{
    req->inner.txn = (struct kv_txn){.call = {.done = written,
                                              .timeout_ms = left_ms(req),
                                              .author = author_of(req)},
                                     .large = txn_of(req)->large,
                                     .spec = req->plan.sent};
    req->stage = REQUEST_SENT;
    kv_txn(req->mirror->remote, &req->inner.txn);
}

static bool compares_locks(const struct kv_txn_spec *spec)
{
    for (size_t i = 0; i < spec->compares_count; i++) {
        if (kv_are_locks(&spec->compares[i].keys)) {
            return true;
        }
    }
    return false;
}

static void run_txn(struct mirror_request *req)
{
    struct mirror *m = req->mirror;
    struct kv_txn *txn = txn_of(req);
    struct kv_keys missing = {.key = BYTES_NONE};
    if (reads_history(req)) {
        forward_txn(req);
        return;
    }
    const struct kv_op *ops = txn->spec.success;
    const bool is_read =
        txn->spec.success_count > 0 && message_txn_is_read(&txn->spec);
    for (size_t i = 0; is_read && i < txn->spec.success_count; i++) {
        const bool serializable = ops[0].range.serializable;
        const bool lists = req->sync != SYNC_NONE && ops[i].range.limit > 1;
        if ((serializable || lists) &&
            fetches_times(req, &ops[i].range, serializable)) {
            return;
        }
    }
    if (!m->has_locks && compares_locks(&txn->spec)) {
        /* The transaction compares file lock records, but the mirror has not
         * loaded them, so it cannot check other mounts' locks. */
        respond(req, ST_DENIED);
        return;
    }
    if (!m->is_native && message_txn_append(&txn->spec) != NULL) {
        respond(req, ST_OLD_MEMBER);
        return;
    }
    arena_fini(&req->arena);
    req->arena = (struct arena){0};
    req->plain = m->plain;
    const enum status st =
        req->plain
            ? mirror_plan(&m->keys, &req->arena, &txn->spec, &req->plan)
            : mirror_plan_whole(&m->keys, &req->arena, &txn->spec, &req->plan);
    if (st == ST_NOT_FOUND) {
        fetch(req, req->plan.missing, 0);
    } else if (st != ST_OK) {
        respond(req, st);
    } else if (req->plan.writes) {
        send(req);
    } else if (req->sync == SYNC_NONE) {
        /* The transaction writes nothing, so it is not sent to the server, and
         * its compares are evaluated only on the mirror. The mirror must
         * therefore catch up with the cluster first. */
        sync(req);
    } else if (!mirror_plan_results(&m->keys, &req->arena, &req->plan,
                                    &txn->result, &missing)) {
        fetch(req, missing, 0);
    } else {
        mirror_feed_attrs(m, req);
        /* mirror_feed_attrs() may have changed the keys' attributes. Build the
         * results again to include those changes. */
        must(mirror_plan_results(&m->keys, &req->arena, &req->plan,
                                 &txn->result, &missing));
        respond(req, ST_OK);
    }
}

/* --- catching up with the cluster's revision --- */

void mirror_on_gap(void *mirror)
{
    struct mirror *m = mirror;
    if (m->stopping) {
        return;
    }
    m->epoch++;
    m->is_narrow = false;
    list_each (at, &m->requests) {
        struct mirror_request *req =
            container_of(at, struct mirror_request, link);
        /* Withdraw a write that is being sent. If the cluster was restored from
         * a backup, the write may be based on values and revisions that no
         * longer exist. */
        if (m->options.client != NULL && req->stage == REQUEST_SENT &&
            req->inner.txn.call.done == written) {
            client_withdraw(&req->inner.txn.call);
        }
    }
    mirror_feed_verify(m);
    if (m->options.client != NULL) {
        /* Watches resume when the mirror's keys have been verified against the
         * cluster. */
        client_suspend_watches(m->options.client);
    }
    mirror_schedule(m);
}

static void sync_done(struct kv_call *call)
{
    struct sync *s = container_of(call, struct sync, range.call);
    struct mirror *m = s->mirror;
    const enum status st = call->status;
    const int64_t revision = call->header.revision;
    mirror_lease_end(m, &s->lease, &s->range);
    if (st == ST_OK && s->known > 0 && s->epoch == m->epoch &&
        (revision < s->known ||
         (m->header.cluster_id != 0 &&
          call->header.cluster_id != m->header.cluster_id))) {
        distrust(m);
    }
    if (m->gate != NULL) {
        m->gate->on_response(m->gate, st);
    }
    bool more = true;
    /* Restart the scan after each respond(), because `done` may change the
     * list. */
    while (more) {
        more = false;
        list_each (at, &m->requests) {
            struct mirror_request *req =
                container_of(at, struct mirror_request, link);
            if (req->stage != REQUEST_SYNCING ||
                (uint64_t)req->needs != s->number) {
                continue;
            }
            if (st != ST_OK) {
                respond(req, st);
                more = true;
                break;
            }
            req->sync = SYNC_DONE;
            req->needs = 0;
            req->epoch = s->epoch;
            wait_for(req, revision);
        }
    }
    free(s);
}

/* Sends one read of the cluster's revision, shared by all requests in
 * REQUEST_SYNCING that have no such read in flight. */
static void send_syncs(struct mirror *m)
{
    static uint64_t numbers;
    struct sync *s = NULL;
    list_each (at, &m->requests) {
        struct mirror_request *req =
            container_of(at, struct mirror_request, link);
        if (req->stage != REQUEST_SYNCING || req->needs != 0) {
            continue;
        }
        if (s == NULL) {
            s = xcalloc(1, sizeof *s);
            s->mirror = m;
            s->number = ++numbers;
            s->epoch = m->epoch;
            s->known = m->is_loaded ? m->revision : 0;
            s->range = (struct kv_range){
                .call = {.done = sync_done,
                         .timeout_ms = m->options.request_ms},
                .spec = {.keys = {.key = m->options.keys[0].key},
                         .count_only = true}};
            mirror_lease_begin(req, &s->lease, &s->range);
        }
        req->needs = (int64_t)s->number;
    }
    if (s != NULL) {
        kv_range(m->remote, &s->range);
    }
    /* The mirror must reach the cluster's revision before it can use a range
     * lease, but writes to unwatched keys raise that revision without sending
     * it an event. Request a progress notification now. Requesting it after the
     * response would waste a round trip of the lease's short duration. */
    if (s != NULL && s->range.lease.wanted_ns > 0 && m->feeds) {
        client_ask_progress(m->options.client);
    }
}

/* Makes the request wait until the mirror has reached the cluster's current
 * revision. On the request's first attempt, a range lease may supply that
 * revision. Otherwise it is read from the cluster. */
static void sync(struct mirror_request *req)
{
    const int64_t leased = mirror_leased_revision(req);
    if (leased > 0) {
        req->sync = SYNC_LEASED;
        req->epoch = req->mirror->epoch;
        wait_for(req, leased);
        return;
    }
    hold_events(req, false);
    req->stage = REQUEST_SYNCING;
    req->needs = 0;
    mirror_schedule(req->mirror);
}

/* --- running pending requests at the end of a loop iteration --- */

static void run(struct mirror_request *req)
{
    req->epoch = req->mirror->epoch;
    /* Resume the mirror's watch if this request paused it. No event is
     * delivered until control returns to the event loop. */
    hold_events(req, false);
    if (req->done) {
        mirror_finish_write(req);
    } else if (req->has_failed) {
        /* The compare may have failed on a lock record that the server does not
         * send to this mirror. A retry would then fail too, so report the
         * failure. */
        txn_of(req)->result = (struct kv_txn_result){.succeeded = false};
        respond(req, ST_OK);
    } else if (req->sync == SYNC_LEASED && mirror_reads_hard_link(req)) {
        sync(req);
    } else if (req->is_txn) {
        run_txn(req);
    } else {
        read_range(req);
    }
}

static bool is_serializable(const struct mirror_request *req)
{
    if (req->mirror->gate != NULL && req->mirror->gate->is_refused) {
        /* The cluster has refused this mount's user. Treat every read as
         * linearizable, so that the cluster checks the user's permission. */
        return false;
    }
    if (!req->is_txn) {
        return range_of(req)->spec.serializable;
    }
    const struct kv_txn_spec *spec = &txn_of(req)->spec;
    return spec->success_count > 0 && spec->compares_count == 0 &&
           spec->failure_count == 0 && spec->success[0].type == KV_OP_RANGE &&
           spec->success[0].range.serializable;
}

/* Returns true if the copy can serve the request now. While there is no leader,
 * serializable reads do not wait for the copy to be verified. */
static bool can_run(const struct mirror_request *req)
{
    const struct mirror *m = req->mirror;
    struct kv_status status;
    if (m->is_loaded) {
        return req->needs <= mirror_current_revision(m);
    }
    kv_status(m->remote, &status);
    return m->is_intact && !status.writable && req->needs == 0 &&
           is_serializable(req) &&
           (!req->is_txn || message_txn_is_read(&txn_of(req)->spec));
}

/* Serves a read from the mirror's keys, without checking that they are current.
 * Returns false if the read needs something that only the cluster can
 * supply. */
static bool read_last_known(struct mirror_request *req)
{
    struct mirror *m = req->mirror;
    struct kv_keys missing;
    if (!req->is_txn) {
        struct kv_range *r = range_of(req);
        return !kv_are_locks(&r->spec.keys) && r->spec.time_ns == 0 &&
               (r->spec.revision <= 0 || r->spec.revision == m->revision) &&
               mirror_query(&m->keys, &req->arena, &r->spec, &r->result);
    }
    struct kv_txn *t = txn_of(req);
    return !reads_history(req) && !compares_locks(&t->spec) &&
           (m->plain ? mirror_plan : mirror_plan_whole)(
               &m->keys, &req->arena, &t->spec, &req->plan) == ST_OK &&
           !req->plan.writes && req->plan.changes_count == 0 &&
           mirror_plan_results(&m->keys, &req->arena, &req->plan, &t->result,
                               &missing);
}

/* Serves a read from the last known state while the cluster is unreachable.
 * Returns true if the request has been completed. */
static bool run_stale(struct mirror_request *req)
{
    if (req->call == NULL || req->stage >= REQUEST_SENT || req->done ||
        !(req->call->last_known || is_serializable(req))) {
        return false;
    }
    if (req->stage == REQUEST_FETCHING) {
        if (req->call->last_known) {
            req->is_recalled = true;
            kv_cancel(req->mirror->remote, &req->inner.range.call);
        }
        return false;
    }
    req->stage = REQUEST_WAITING;
    respond(req, read_last_known(req) ? ST_OK : ST_TIMEOUT);
    return true;
}

/* Runs one request that can proceed, and returns false if there is none. It
 * runs only one, because that request's `done` may end other requests. */
static bool run_one(struct mirror *m)
{
    list_each (at, &m->requests) {
        struct mirror_request *req =
            container_of(at, struct mirror_request, link);
        if (mirror_is_stale(m) && run_stale(req)) {
            return true;
        }
        if (req->stage == REQUEST_NEW) {
            req->sync = is_serializable(req) ? SYNC_DONE : SYNC_NONE;
            if (!req->is_txn && req->sync == SYNC_NONE) {
                sync(req);
            } else {
                req->stage = REQUEST_WAITING;
            }
        }
        if (req->stage == REQUEST_WAITING && req->needs > 0 &&
            req->epoch != m->epoch) {
            /* The client has reconnected, and the cluster may have been
             * restored to a state before revision req->needs. Ask for its
             * current revision again. */
            sync(req);
        }
        if (req->stage == REQUEST_WAITING && can_run(req)) {
            run(req);
            return true;
        }
    }
    return false;
}

static int64_t most_needed(const struct mirror *m)
{
    int64_t revision = 0;
    list_each (at, &m->requests) {
        const struct mirror_request *req =
            container_of(at, struct mirror_request, link);
        if (req->stage == REQUEST_WAITING && req->needs > revision) {
            revision = req->needs;
        }
    }
    return revision;
}

static bool run_requests(void *arg)
{
    struct mirror *m = arg;
    if (!m->is_scheduled) {
        return false;
    }
    m->is_scheduled = false;
    while (end_calls(m) || run_one(m)) {
    }
    send_syncs(m);
    mirror_request_progress(m, most_needed(m));
    return true;
}

static void abort_request(struct mirror_request *req, enum status st)
{
    switch (req->stage) {
    case REQUEST_FETCHING:
        kv_cancel(req->mirror->remote, &req->inner.range.call);
        break;
    case REQUEST_SENT:
        kv_cancel(req->mirror->remote, &req->inner.txn.call);
        break;
    case REQUEST_WRITTEN: /* the request stays until its events arrive */
        end_soon(req, st);
        break;
    case REQUEST_NEW:
    case REQUEST_SYNCING:
    case REQUEST_WAITING:
        end_soon(req, st);
        request_free(req);
        break;
    }
}

static void on_time(void *arg)
{
    struct mirror *m = arg;
    const int64_t now_ns = loop_now_ns();
    bool any = false;
    m->timer_ns = 0;
    list_each_safe (at, &m->requests) {
        struct mirror_request *req =
            container_of(at, struct mirror_request, link);
        if (req->call != NULL) {
            any = true;
            note_progress(req);
            if (req->deadline_ns <= now_ns) {
                abort_request(req, req->sync != SYNC_NONE || req->is_txn
                                       ? ST_TIMEOUT
                                       : ST_NO_LEADER);
            }
        }
    }
    if (any) {
        /* Recheck can_run(), whose result changes when the leader is lost. */
        mirror_schedule(m);
        mirror_wake_at(m, now_ns + TICK_MS * NS_PER_MS);
    }
    mirror_feed_on_time(m, now_ns);
}

/* --- the keystore interface --- */

static struct mirror_request *request_new(struct mirror *m,
                                          struct kv_call *call)
{
    must(!m->stopping);
    struct mirror_request *req = xcalloc(1, sizeof *req);
    const int64_t ms =
        call->timeout_ms > 0 ? call->timeout_ms : m->options.request_ms;
    req->mirror = m;
    req->call = call;
    req->maker = call->maker;
    req->deadline_ns = loop_now_ns() + ms * NS_PER_MS;
    call->state = req;
    list_push(&m->requests, &req->link);
    mirror_wake_at(m, loop_now_ns() + TICK_MS * NS_PER_MS);
    mirror_schedule(m);
    return req;
}

static void range(struct kv *kv, struct kv_range *r)
{
    r->result = (struct kv_range_result){0};
    (void)request_new(mirror_of(kv), &r->call);
}

static void txn(struct kv *kv, struct kv_txn *t)
{
    t->result = (struct kv_txn_result){0};
    request_new(mirror_of(kv), &t->call)->is_txn = true;
}

static void compact(struct kv *kv, struct kv_compact *c)
{
    kv_compact(mirror_of(kv)->remote, c);
}

static void lease_done(struct kv_call *call)
{
    struct mirror_request *req =
        container_of(call, struct mirror_request, inner.lease.call);
    const enum status st = call->status;
    if (req->call == NULL) {
        request_free(req);
        return;
    }
    struct kv_lease *lease = container_of(req->call, struct kv_lease, call);
    lease->result = req->inner.lease.result;
    respond(req, st);
}

/* Forwards a lease call. A revocation completes without waiting for the
 * deletions of the lease's keys, which the feed delivers later. */
static void lease(struct kv *kv, struct kv_lease *l)
{
    struct mirror_request *req = request_new(mirror_of(kv), &l->call);
    if (l->call.last_known && mirror_is_stale(req->mirror)) {
        abort_request(req, ST_NO_LEADER);
        return;
    }
    req->inner.lease = *l;
    req->inner.lease.call = (struct kv_call){.done = lease_done,
                                             .timeout_ms = l->call.timeout_ms,
                                             .essential = l->call.essential,
                                             .author = author_of(req)};
    req->stage = REQUEST_SENT;
    kv_lease(req->mirror->remote, &req->inner.lease);
}

static void cancel(struct kv *kv, struct kv_call *call)
{
    struct mirror_request *req = call->state;
    (void)kv;
    if (req != NULL && req->call == call) {
        abort_request(req, ST_CANCELED);
    }
}

static void watch(struct kv *kv, struct kv_watch *w)
{
    if (w->first) {
        must(w->start_revision == 0);
        list_push(&mirror_of(kv)->watches, &w->link);
    } else {
        kv_watch(mirror_of(kv)->remote, w);
    }
}

static void unwatch(struct kv *kv, struct kv_watch *w)
{
    if (w->first) {
        list_remove(&w->link);
    } else {
        kv_unwatch(mirror_of(kv)->remote, w);
    }
}

static int64_t watched(struct kv *kv, const struct kv_watch *w)
{
    (void)w;
    return mirror_of(kv)->revision;
}

static bool peek(struct kv *kv, struct bytes key, struct kv_item *ret)
{
    return mirror_peek(&mirror_of(kv)->keys, key, ret);
}

static void status(struct kv *kv, struct kv_status *ret)
{
    const struct mirror *m = mirror_of(kv);
    kv_status(m->remote, ret);
    ret->header.revision = m->revision;
    ret->role = KV_ROLE_UNKNOWN; /* a mirror is not a member */
    ret->plain = m->plain;
    ret->denied = loop_now_ns() < m->denied_until_ns;
    if (!m->is_native) {
        ret->value_bytes_max = ret->behind_min = 0;
    }
    ret->keys_count = m->keys.entries.count;
    if (m->gate != NULL) {
        ret->unreachable_since_ns = m->gate->unreachable_since_ns;
        ret->has_last_known = mirror_has_last_known(m);
        /* The extra 2 s allow for timers that fire late. */
        ret->detection_ms = MIRROR_UNREACHABLE_MS + 2000;
        ret->writable &= ret->unreachable_since_ns == 0;
        if (ret->header.cluster_id == 0) {
            ret->header.cluster_id = m->header.cluster_id;
        }
    }
}

static const struct kv_ops ops = {.range = range,
                                  .txn = txn,
                                  .compact = compact,
                                  .lease = lease,
                                  .cancel = cancel,
                                  .watch = watch,
                                  .unwatch = unwatch,
                                  .watched = watched,
                                  .peek = peek,
                                  .status = status};

/* --- creation and shutdown --- */

struct mirror *mirror_new(struct loop *l, struct kv *remote,
                          const struct mirror_options *options)
{
    struct mirror *m = xcalloc(1, sizeof *m);
    m->kv.ops = &ops;
    m->remote = remote;
    m->loop = l;
    m->options = *options;
    if (m->options.request_ms == 0) {
        m->options.request_ms = REQUEST_MS;
    }
    list_init(&m->requests);
    list_init(&m->finished);
    list_init(&m->watches);
    mirror_keys_init(&m->keys);
    m->hook = (struct loop_hook){.run = run_requests, .arg = m};
    loop_hook_add(l, &m->hook);
    m->timer = loop_timer_new(l, on_time, m);
    m->refresh_timer = loop_timer_new(l, mirror_progress_refresh, m);
    m->wants_locks = keys_contain(&options->keys[0], KV_LOCKS_PREFIX);
    if (m->options.client != NULL) {
        client_on_gap(m->options.client, mirror_on_gap, m);
        loop_timer_at(m->refresh_timer, loop_now_ns() + MIRROR_REFRESH_NS);
    }
    mirror_feed_begin(m);
    return m;
}

void mirror_stop(struct mirror *m)
{
    m->stopping = true;
    loop_timer_clear(m->refresh_timer);
    if (m->options.client != NULL) {
        client_on_gap(m->options.client, NULL, NULL);
    }
    mirror_feed_stop(m);
}

void mirror_free(struct mirror *m)
{
    if (m == NULL) {
        return;
    }
    must(m->stopping);
    (void)end_calls(m);
    while (!list_is_empty(&m->requests)) {
        respond(container_of(m->requests.next, struct mirror_request, link),
                ST_STOPPED);
    }
    loop_hook_remove(&m->hook);
    loop_timer_free(m->timer);
    loop_timer_free(m->refresh_timer);
    mirror_difference_clear(&m->difference);
    buf_fini(&m->page_key);
    mirror_leases_fini(&m->leases);
    mirror_keys_fini(&m->keys);
    free(m);
}

struct kv *mirror_kv(struct mirror *m)
{
    return &m->kv;
}
