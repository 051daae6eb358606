/* What is asked of a mirror:
 *
 *   NEW --> SYNCING --revision known--> WAITING --copy has it--> answered
 *    |                                     ^  |
 *    |                    a value is missing  '--> FETCHING
 *    '--a change--> SENT --done--> WRITTEN --its events told--> answered
 *                    |
 *                    '--something had changed--> WAITING, and tried again
 */

#include "client/mirror/internal.h"

#include <time.h>

#include "client/client.h"
#include "client/message.h"
#include "lib/kv/locks.h"
#include "lib/proto/extension.h"

#define REQUEST_MS 7000
/* How long a serializable read waits for a directory's times, and how long such
 * reads use the estimate after a failure. */
#define TIMES_MS       1000
#define TIMES_PAUSE_MS 5000
#define TICK_MS        200 /* how late a request may end */

/* One question for the cluster's revision, for all that were asked before. */
struct sync {
    struct mirror *mirror;
    struct kv_range range;
    uint64_t number, epoch;
    int64_t known; /* the copy's revision when it was sent; 0: unverified */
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

void mirror_look(struct mirror *m)
{
    m->looks = true;
    loop_hook_want(&m->hook);
}

void mirror_moved_on(struct mirror *m)
{
    list_each (at, &m->asks) {
        const struct mirror_ask *a = container_of(at, struct mirror_ask, link);
        if (a->stage == ASK_WAITING &&
            (a->needs <= m->revision || m->is_narrow)) {
            mirror_look(m);
            return;
        }
    }
}

/* --- the end of a request --- */

static void hold_events(struct mirror_ask *a, bool hold)
{
    if (a->holds != hold && !a->mirror->stopping) {
        client_hold_events(a->mirror->options.client, hold);
    }
    a->holds = hold;
}

static void ask_free(struct mirror_ask *a)
{
    hold_events(a, false);
    list_remove(&a->link);
    arena_fini(&a->arena);
    buf_fini(&a->from);
    buf_fini(&a->end);
    free(a);
}

/* A read that may get the last known state outlasts its failed attempts. */
static bool retries(const struct mirror_ask *a, enum status st)
{
    const struct mirror *m = a->mirror;
    return (st == ST_NO_LEADER || st == ST_TIMEOUT ||
            (st == ST_CANCELED && a->is_recalled)) &&
           (a->stage == ASK_SYNCING || a->stage == ASK_FETCHING) &&
           a->call != NULL && a->call->last_known && !m->stopping &&
           mirror_has_last_known(m) && loop_now_ns() < a->deadline_ns;
}

/* `done` may begin others, and free the call. */
static void answer(struct mirror_ask *a, enum status st)
{
    struct kv_call *call = a->call;
    if (retries(a, st)) {
        hold_events(a, false);
        a->stage = ASK_NEW;
        a->needs = 0;
        a->is_recalled = false;
        mirror_look(a->mirror);
        return;
    }
    list_remove(&a->link); /* nobody finds it while `done` runs */
    if (call != NULL) {
        call->status = st;
        call->header = a->mirror->header;
        if (mirror_is_stale(a->mirror)) { /* a load may be half done */
            call->header.revision = a->mirror->revision;
        }
        call->state = NULL;
        call->done(call);
    }
    ask_free(a);
}

/* At the end of the turn: from inside a call of the owner.  The rest of the
 * request stays. */
static void end_soon(struct mirror_ask *a, enum status st)
{
    a->call->status = st;
    a->call->state = NULL;
    list_push(&a->mirror->over, &a->call->link);
    a->call = NULL;
    mirror_look(a->mirror);
}

static bool end_calls(struct mirror *m)
{
    struct list *at;
    bool any = false;
    while ((at = list_pop(&m->over)) != NULL) {
        struct kv_call *call = container_of(at, struct kv_call, link);
        call->header = m->header;
        call->done(call);
        any = true;
    }
    return any;
}

/* --- reads --- */

static struct kv_range *range_of(const struct mirror_ask *a)
{
    return container_of(a->call, struct kv_range, call);
}

static struct kv_txn *txn_of(const struct mirror_ask *a)
{
    return container_of(a->call, struct kv_txn, call);
}

static int64_t left_ms(const struct mirror_ask *a)
{
    const int64_t ms = (a->deadline_ns - loop_now_ns()) / NS_PER_MS;
    return ms > 0 ? ms : 1;
}

static void note_progress(struct mirror_ask *a)
{
    const int64_t at_ns =
        loop_now_ns() + a->mirror->options.request_ms * NS_PER_MS;
    if (a->stage == ASK_FETCHING && a->inner.range.call.progress > 0) {
        a->inner.range.call.progress = 0;
        a->call->progress++;
        a->deadline_ns = at_ns > a->deadline_ns ? at_ns : a->deadline_ns;
    }
}

static void wait_for(struct mirror_ask *a, int64_t revision)
{
    a->needs = revision > a->needs ? revision : a->needs;
    a->stage = ASK_WAITING;
    if (a->needs > a->mirror->revision || a->epoch != a->mirror->epoch) {
        hold_events(a, false);
    }
    mirror_look(a->mirror);
}

/* The cluster contradicts the copy, although no gap was seen. */
static void distrust(struct mirror *m)
{
    m->is_intact = false;
    mirror_on_gap(m);
}

static void sync(struct mirror_ask *a);

/* The request was made for the member before the gap. */
static bool is_outdated(const struct mirror_ask *a, enum status st)
{
    return a->epoch != a->mirror->epoch &&
           (st == ST_UNSUPPORTED || st == ST_FUTURE_REVISION || st == ST_IO);
}

static void take_value(struct mirror_ask *a, struct mirror_entry *e,
                       const struct kv_item *item)
{
    struct mirror_keys *k = &a->mirror->keys;
    const struct kv_range *r = &a->inner.range;
    if (r->result.value_offset == 0) {
        mirror_keep_value(k, e, item->value);
    } else if (e->value_base == r->spec.value_base) {
        mirror_extend_value(k, e, r->result.value_offset, item->value);
    }
}

static void fetched(struct kv_call *call)
{
    struct mirror_ask *a =
        container_of(call, struct mirror_ask, inner.range.call);
    struct mirror *m = a->mirror;
    const struct kv_range_result *r = &a->inner.range.result;
    if (a->call == NULL) {
        ask_free(a);
        return;
    }
    if (call->status == ST_COMPACTED || call->status == ST_FUTURE_REVISION ||
        is_outdated(a, call->status)) {
        sync(a);
        return;
    }
    if (call->status != ST_OK) {
        answer(a, call->status);
        return;
    }
    bool is_same = r->items_count > 0;
    for (size_t i = 0; i < r->items_count; i++) {
        const struct kv_item *item = &r->items[i];
        struct mirror_entry *e = mirror_find(&m->keys, item->key);
        if (e != NULL && mirror_is_version(e, item)) {
            take_value(a, e, item);
            continue;
        }
        is_same = false;
        if (e != NULL && e->mod_revision == item->mod_revision &&
            a->epoch == m->epoch && m->is_loaded && !kv_is_lock(item->key)) {
            distrust(m);
        }
    }
    /* Otherwise events are to come. */
    is_same &= a->holds || keys_single(&a->inner.range.spec.keys);
    wait_for(a, is_same ? 0 : call->header.revision);
}

static void ask_range(struct mirror_ask *a, struct kv_range_spec spec,
                      void (*done)(struct kv_call *call))
{
    buf_clear(&a->from);
    buf_append(&a->from, spec.keys.key);
    buf_clear(&a->end);
    buf_append(&a->end, spec.keys.end);
    spec.keys = (struct kv_keys){buf_bytes(&a->from), buf_bytes(&a->end)};
    spec.lock_scope = mirror_lock_scope(a->mirror, spec.keys);
    int64_t ms = left_ms(a);
    if ((spec.group_itself || spec.grouped) &&
        spec.serializable) { /* the estimate will do */
        ms = ms / 2 < TIMES_MS ? (ms + 1) / 2 : TIMES_MS;
    }
    a->inner.range = (struct kv_range){.call = {.done = done, .timeout_ms = ms},
                                       .spec = spec};
    a->stage = ASK_FETCHING;
    kv_range(a->mirror->remote, &a->inner.range);
}

/* The values are somewhere else than in memory.  A native feed has none, so a
 * key that changes often could overtake every fetch: from the second attempt on
 * the copy stands still meanwhile. */
static void fetch(struct mirror_ask *a, struct kv_keys keys, int64_t limit)
{
    struct mirror *m = a->mirror;
    const struct mirror_entry *e =
        keys_single(&keys) ? mirror_find(&m->keys, keys.key) : NULL;
    hold_events(a, a->fetched && m->is_native && m->is_loaded);
    a->fetched = true;
    ask_range(
        a,
        (struct kv_range_spec){.keys = keys,
                               .limit = limit,
                               .revision = a->holds ? m->revision : 0,
                               .serializable = m->is_native,
                               .value_base = e == NULL ? 0 : e->value_base},
        fetched);
}

/* --- the past: the cluster has it --- */

/* Directories have the numbers that they have today. */
static void copy_items(struct mirror_ask *a, struct kv_range_result *r)
{
    struct kv_item *items =
        r->items_count == 0
            ? NULL
            : arena_new(&a->arena, r->items_count, sizeof items[0]);
    for (size_t i = 0; i < r->items_count; i++) {
        items[i] = r->items[i];
        if (items[i].group) {
            const struct mirror_entry *marker =
                mirror_find(&a->mirror->keys, items[i].key);
            items[i].ino = marker == NULL ? 0 : marker->ino;
        }
    }
    r->items = items;
}

static void past_range_came(struct kv_call *call)
{
    struct mirror_ask *a =
        container_of(call, struct mirror_ask, inner.range.call);
    if (a->call == NULL) {
        ask_free(a);
        return;
    }
    if (is_outdated(a, call->status)) {
        wait_for(a, 0);
        return;
    }
    range_of(a)->result = a->inner.range.result;
    copy_items(a, &range_of(a)->result);
    answer(a, call->status);
}

static void past_txn_came(struct kv_call *call)
{
    struct mirror_ask *a =
        container_of(call, struct mirror_ask, inner.txn.call);
    if (a->call == NULL) {
        ask_free(a);
        return;
    }
    if (is_outdated(a, call->status)) {
        wait_for(a, 0);
        return;
    }
    txn_of(a)->result = a->inner.txn.result;
    for (size_t i = 0;
         call->status == ST_OK && i < txn_of(a)->result.results_count; i++) {
        /* The client has allocated the results for this call. */
        struct kv_op_result *r =
            (struct kv_op_result *)(uintptr_t)&txn_of(a)->result.results[i];
        if (r->type == KV_OP_RANGE) {
            copy_items(a, &r->range);
        }
    }
    answer(a, call->status);
}

static bool is_past(const struct mirror_ask *a)
{
    const struct kv_txn_spec *spec = &txn_of(a)->spec;
    for (size_t i = 0; i < spec->success_count; i++) {
        const struct kv_op *op = &spec->success[i];
        if (op->type == KV_OP_RANGE && op->range.revision > 0 &&
            op->range.revision != a->mirror->revision) {
            return true;
        }
    }
    return false;
}

static void ask_past_range(struct mirror_ask *a)
{
    a->inner.range = (struct kv_range){
        .call = {.done = past_range_came, .timeout_ms = left_ms(a)},
        .spec = range_of(a)->spec};
    a->stage = ASK_FETCHING;
    kv_range(a->mirror->remote, &a->inner.range);
}

static void ask_past_txn(struct mirror_ask *a)
{
    a->inner.txn = (struct kv_txn){
        .call = {.done = past_txn_came, .timeout_ms = left_ms(a)},
        .spec = txn_of(a)->spec};
    a->stage = ASK_SENT;
    kv_txn(a->mirror->remote, &a->inner.txn);
}

/* --- the present --- */

/* `item`: NULL if the server does not know the times. */
static void take_times(struct mirror *m, struct bytes name,
                       const struct kv_item *item, int64_t revision)
{
    struct mirror_group *g = mirror_group_find(&m->keys, name);
    if (g == NULL || g->revision > revision) {
        return;
    }
    g->exact = true;
    /* A group that was deleted since has no number, and only a rough time. */
    if (item != NULL && item->mtime_ns != 0 && item->ino != 0) {
        g->mtime_ns = item->mtime_ns;
        g->written_ns = item->written_ns;
        g->changed_ns = item->changed_ns;
    }
}

/* If the server does not know the times, or refuses, the estimate stays. */
static void times_came(struct kv_call *call)
{
    struct mirror_ask *a =
        container_of(call, struct mirror_ask, inner.range.call);
    struct mirror *m = a->mirror;
    const struct kv_range_spec *spec = &a->inner.range.spec;
    const struct kv_range_result *r = &a->inner.range.result;
    if (a->call == NULL) {
        ask_free(a);
        return;
    }
    if (spec->serializable && call->status != ST_OK &&
        call->status != ST_CANCELED && !m->stopping) {
        m->times_ns = loop_now_ns() + TIMES_PAUSE_MS * NS_PER_MS;
    } else if (call->status != ST_OK && call->status != ST_DENIED) {
        answer(a, call->status);
        return;
    } else if (call->status == ST_OK && a->epoch == m->epoch) {
        if (spec->group_itself) {
            take_times(m, spec->keys.key, NULL, call->header.revision);
        }
        for (size_t i = 0; i < r->items_count; i++) {
            const struct kv_item *item = &r->items[i];
            if (item->group) {
                take_times(m, item->key, item, call->header.revision);
            }
        }
    }
    wait_for(a, 0);
}

static bool is_estimate(const struct mirror *m, struct bytes name)
{
    const struct mirror_group *g = mirror_group_find(&m->keys, name);
    return g != NULL && !g->exact;
}

static bool lists_estimate(struct mirror *m, const struct kv_range_spec *page)
{
    struct arena arena = {0};
    struct kv_range_result r;
    bool found = false;
    must(mirror_query(&m->keys, &arena, page, &r));
    for (size_t i = 0; i < r.items_count && !found; i++) {
        found = r.items[i].group && is_estimate(m, r.items[i].key);
    }
    arena_fini(&arena);
    return found;
}

/* Events do not carry the times of directories.  They are fetched when a read
 * is about one directory alone.  The kernel caches what serializable reads
 * return, so those fetch them for listings too, while a server responds.
 * True: the request waits. */
static bool fetches_times(struct mirror_ask *a,
                          const struct kv_range_spec *spec, bool serializable)
{
    struct mirror *m = a->mirror;
    if (m->plain || a->asked_times || !spec->grouped ||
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
        page.group_itself = a->asked_times = true;
    } else if (serializable && spec->limit > 0 &&
               spec->limit <= EXTENSION_PAGE_MAX) {
        page.limit = spec->limit;
        page.grouped = page.count_bounded = true;
        page.group_from = spec->group_from;
        a->asked_times = lists_estimate(m, &page);
    }
    if (a->asked_times) {
        ask_range(a, page, times_came);
    }
    return a->asked_times;
}

/* They are loaded at the copy's revision, which must not be compacted. */
static void load_locks(struct mirror_ask *a)
{
    struct mirror *m = a->mirror;
    if (a->fetched || m->is_narrow) {
        answer(a, ST_DENIED);
    } else if (a->needs == 0 || !m->is_loaded) {
        sync(a);
    } else {
        a->fetched = true;
        mirror_feed_locks(m);
    }
}

static void read_range(struct mirror_ask *a)
{
    struct mirror *m = a->mirror;
    struct kv_range *range = range_of(a);
    const int64_t revision = range->spec.revision;
    if (kv_are_locks(&range->spec.keys) && !m->has_locks) {
        load_locks(a);
    } else if (range->spec.time_ns != 0) {
        m->is_native ? ask_past_range(a) : answer(a, ST_UNSUPPORTED);
    } else if (revision > mirror_has(m)) {
        answer(a, ST_FUTURE_REVISION);
    } else if ((revision > 0 && revision != m->revision) ||
               (range->spec.authors && !m->plain)) { /* the copy has none */
        ask_past_range(a);
    } else if (fetches_times(a, &range->spec, range->spec.serializable)) {
        return;
    } else if (mirror_query(&m->keys, &a->arena, &range->spec,
                            &range->result)) {
        answer(a, ST_OK);
    } else {
        fetch(a, range->spec.keys, range->spec.limit);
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
    struct mirror_ask *a =
        container_of(call, struct mirror_ask, inner.txn.call);
    const enum status st = call->status;
    const struct kv_txn_result *r = &a->inner.txn.result;
    bool changed = true;
    const bool taken =
        st == ST_OK &&
        (a->plain ? mirror_plan_was_taken(&a->plan, r)
                  : mirror_plan_was_done(&a->plan, &a->arena, r, &changed));
    const bool withdrawn = st == ST_NO_LEADER && a->epoch != a->mirror->epoch;
    if (taken && changed && call->header.revision <= a->mirror->revision) {
        answer(a, ST_TIMEOUT); /* a load has passed over its events */
    } else if (taken && changed) {
        a->needs = call->header.revision;
        a->stage = ASK_WRITTEN;
    } else if (a->call == NULL) {
        ask_free(a);
    } else if (withdrawn && left_ms(a) > 1) {
        wait_for(a, 0); /* to be planned again, on the verified copy */
    } else if (st == ST_OK) {
        a->done = taken;
        a->has_failed = !taken && !r->succeeded &&
                        txn_of(a)->spec.failure_count == 0 &&
                        compares_lock_range(&txn_of(a)->spec);
        wait_for(a, call->header.revision);
    } else {
        /* What is moved is sent, and may be too much at once. */
        answer(a, st == ST_TOO_LARGE && a->plan.counts_count > 0
                      ? ST_TOO_MANY_OPS
                      : st);
    }
}

struct mirror_ask *mirror_written(struct mirror *m, int64_t revision)
{
    list_each (at, &m->asks) {
        struct mirror_ask *a = container_of(at, struct mirror_ask, link);
        if (a->stage == ASK_WRITTEN && a->needs == revision) {
            return a;
        }
    }
    return NULL;
}

void mirror_end_lost_writes(struct mirror *m)
{
    list_each_safe (at, &m->asks) {
        struct mirror_ask *a = container_of(at, struct mirror_ask, link);
        if (a->stage == ASK_WRITTEN && !m->is_intact) {
            if (a->call != NULL) {
                end_soon(a, ST_TIMEOUT);
            }
            ask_free(a);
        }
    }
}

void mirror_write_is_over(struct mirror_ask *a)
{
    struct mirror *m = a->mirror;
    struct kv_keys missing;
    enum status st = ST_OK;
    if (a->call != NULL && a->is_txn &&
        !mirror_plan_results(&m->keys, &a->arena, &a->plan, &txn_of(a)->result,
                             &missing)) {
        st = ST_TIMEOUT; /* it is done, but what was asked with it is not known
                          */
    }
    answer(a, st);
}

/* A request to the cluster may outlive the call that it was made for. */
static struct bytes author_of(struct mirror_ask *a)
{
    return arena_copy(&a->arena, a->call->author);
}

static void send(struct mirror_ask *a)
{
    a->inner.txn = (struct kv_txn){.call = {.done = written,
                                            .timeout_ms = left_ms(a),
                                            .author = author_of(a)},
                                   .large = txn_of(a)->large,
                                   .spec = a->plan.sent};
    a->stage = ASK_SENT;
    kv_txn(a->mirror->remote, &a->inner.txn);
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

static void run_txn(struct mirror_ask *a)
{
    struct mirror *m = a->mirror;
    struct kv_txn *txn = txn_of(a);
    struct kv_keys missing = {.key = BYTES_NONE};
    if (is_past(a)) {
        ask_past_txn(a);
        return;
    }
    const struct kv_op *ops = txn->spec.success;
    const bool is_lookup = txn->spec.success_count > 0 &&
                           message_txn_is_read(&txn->spec) &&
                           ops[0].range.serializable;
    for (size_t i = 0; is_lookup && i < txn->spec.success_count; i++) {
        if (fetches_times(a, &ops[i].range, true)) {
            return;
        }
    }
    if (!m->has_locks && compares_locks(&txn->spec)) {
        answer(a, ST_DENIED); /* the caller has not seen the others' locks */
        return;
    }
    if (!m->is_native && message_txn_append(&txn->spec) != NULL) {
        answer(a, ST_OLD_MEMBER);
        return;
    }
    arena_fini(&a->arena);
    a->arena = (struct arena){0};
    a->plain = m->plain;
    const enum status st =
        a->plain ? mirror_plan(&m->keys, &a->arena, &txn->spec, &a->plan)
                 : mirror_plan_whole(&m->keys, &a->arena, &txn->spec, &a->plan);
    if (st == ST_NOT_FOUND) {
        fetch(a, a->plan.missing, 0);
    } else if (st != ST_OK) {
        answer(a, st);
    } else if (a->plan.writes) {
        send(a);
    } else if (!a->synced) {
        sync(a); /* what it found must be how it is */
    } else if (!mirror_plan_results(&m->keys, &a->arena, &a->plan, &txn->result,
                                    &missing)) {
        fetch(a, missing, 0);
    } else {
        mirror_feed_attrs(m, a);
        /* Items show the new attributes. */
        must(mirror_plan_results(&m->keys, &a->arena, &a->plan, &txn->result,
                                 &missing));
        answer(a, ST_OK);
    }
}

/* --- the cluster's revision --- */

void mirror_on_gap(void *mirror)
{
    struct mirror *m = mirror;
    if (m->stopping) {
        return;
    }
    m->epoch++;
    m->is_narrow = false;
    list_each (at, &m->asks) {
        struct mirror_ask *a = container_of(at, struct mirror_ask, link);
        /* It may carry values and revisions of a lost history. */
        if (m->options.client != NULL && a->stage == ASK_SENT &&
            a->inner.txn.call.done == written) {
            client_withdraw(&a->inner.txn.call);
        }
    }
    mirror_feed_verify(m);
    if (m->options.client != NULL) {
        client_suspend_watches(m->options.client); /* until it is verified */
    }
    mirror_look(m);
}

static void sync_done(struct kv_call *call)
{
    struct sync *s = container_of(call, struct sync, range.call);
    struct mirror *m = s->mirror;
    const enum status st = call->status;
    const int64_t revision = call->header.revision;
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
    while (more) { /* `done` may do anything to the list */
        more = false;
        list_each (at, &m->asks) {
            struct mirror_ask *a = container_of(at, struct mirror_ask, link);
            if (a->stage != ASK_SYNCING || (uint64_t)a->needs != s->number) {
                continue;
            }
            if (st != ST_OK) {
                answer(a, st);
                more = true;
                break;
            }
            a->synced = true;
            a->needs = 0;
            a->epoch = s->epoch;
            wait_for(a, revision);
        }
    }
    free(s);
}

/* Those that have not been sent yet wait for the next one. */
static void send_syncs(struct mirror *m)
{
    static uint64_t numbers;
    struct sync *s = NULL;
    list_each (at, &m->asks) {
        struct mirror_ask *a = container_of(at, struct mirror_ask, link);
        if (a->stage != ASK_SYNCING || a->needs != 0) {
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
        }
        a->needs = (int64_t)s->number;
    }
    if (s != NULL) {
        kv_range(m->remote, &s->range);
    }
}

static void sync(struct mirror_ask *a)
{
    hold_events(a, false);
    a->stage = ASK_SYNCING;
    a->needs = 0;
    mirror_look(a->mirror);
}

/* --- at the end of a turn --- */

static void run(struct mirror_ask *a)
{
    a->epoch = a->mirror->epoch;
    hold_events(a, false); /* they come after this hook */
    if (a->done) {
        mirror_write_is_over(a);
    } else if (a->has_failed) {
        /* The cause may be a record that the copy is not sent. */
        txn_of(a)->result = (struct kv_txn_result){.succeeded = false};
        answer(a, ST_OK);
    } else if (a->is_txn) {
        run_txn(a);
    } else {
        read_range(a);
    }
}

static bool is_serializable(const struct mirror_ask *a)
{
    if (a->mirror->gate != NULL && a->mirror->gate->is_refused) {
        return false; /* the cluster decides */
    }
    if (!a->is_txn) {
        return range_of(a)->spec.serializable;
    }
    const struct kv_txn_spec *spec = &txn_of(a)->spec;
    return spec->success_count > 0 && spec->compares_count == 0 &&
           spec->failure_count == 0 && spec->success[0].type == KV_OP_RANGE &&
           spec->success[0].range.serializable;
}

/* Serializable reads do not wait for a verification that has no leader to ask.
 */
static bool can_run(const struct mirror_ask *a)
{
    const struct mirror *m = a->mirror;
    struct kv_status status;
    if (m->is_loaded) {
        return a->needs <= mirror_has(m);
    }
    kv_status(m->remote, &status);
    return m->is_intact && !status.writable && a->needs == 0 &&
           is_serializable(a) &&
           (!a->is_txn || message_txn_is_read(&txn_of(a)->spec));
}

/* From the copy as it is, or not at all. */
static bool read_last_known(struct mirror_ask *a)
{
    struct mirror *m = a->mirror;
    struct kv_keys missing;
    if (!a->is_txn) {
        struct kv_range *r = range_of(a);
        return !kv_are_locks(&r->spec.keys) && r->spec.time_ns == 0 &&
               (r->spec.revision <= 0 || r->spec.revision == m->revision) &&
               mirror_query(&m->keys, &a->arena, &r->spec, &r->result);
    }
    struct kv_txn *t = txn_of(a);
    return !is_past(a) && !compares_locks(&t->spec) &&
           (m->plain ? mirror_plan : mirror_plan_whole)(
               &m->keys, &a->arena, &t->spec, &a->plan) == ST_OK &&
           !a->plan.writes && a->plan.changes_count == 0 &&
           mirror_plan_results(&m->keys, &a->arena, &a->plan, &t->result,
                               &missing);
}

/* True: the request has been answered. */
static bool run_stale(struct mirror_ask *a)
{
    if (a->call == NULL || a->stage >= ASK_SENT || a->done ||
        !(a->call->last_known || is_serializable(a))) {
        return false;
    }
    if (a->stage == ASK_FETCHING) {
        if (a->call->last_known) {
            a->is_recalled = true;
            kv_cancel(a->mirror->remote, &a->inner.range.call);
        }
        return false;
    }
    a->stage = ASK_WAITING;
    answer(a, read_last_known(a) ? ST_OK : ST_TIMEOUT);
    return true;
}

/* Whatever can go on does; one at a time, since `done` may end others. */
static bool run_one(struct mirror *m)
{
    list_each (at, &m->asks) {
        struct mirror_ask *a = container_of(at, struct mirror_ask, link);
        if (mirror_is_stale(m) && run_stale(a)) {
            return true;
        }
        if (a->stage == ASK_NEW) {
            a->synced = is_serializable(a);
            if (!a->is_txn && !a->synced) {
                sync(a);
            } else {
                a->stage = ASK_WAITING;
            }
        }
        if (a->stage == ASK_WAITING && a->needs > 0 && a->epoch != m->epoch) {
            sync(a); /* that revision may be of a lost history */
        }
        if (a->stage == ASK_WAITING && can_run(a)) {
            run(a);
            return true;
        }
    }
    return false;
}

static int64_t most_needed(const struct mirror *m)
{
    int64_t revision = 0;
    list_each (at, &m->asks) {
        const struct mirror_ask *a = container_of(at, struct mirror_ask, link);
        if (a->stage == ASK_WAITING && a->needs > revision) {
            revision = a->needs;
        }
    }
    return revision;
}

static bool end_of_turn(void *arg)
{
    struct mirror *m = arg;
    if (!m->looks) {
        return false;
    }
    m->looks = false;
    while (end_calls(m) || run_one(m)) {
    }
    send_syncs(m);
    mirror_progress_ask(m, most_needed(m));
    return true;
}

static void give_up(struct mirror_ask *a, enum status st)
{
    switch (a->stage) {
    case ASK_FETCHING:
        kv_cancel(a->mirror->remote, &a->inner.range.call);
        break;
    case ASK_SENT:
        kv_cancel(a->mirror->remote, &a->inner.txn.call);
        break;
    case ASK_WRITTEN: /* who made it is remembered until its events come */
        end_soon(a, st);
        break;
    case ASK_NEW:
    case ASK_SYNCING:
    case ASK_WAITING:
        end_soon(a, st);
        ask_free(a);
        break;
    }
}

static void on_time(void *arg)
{
    struct mirror *m = arg;
    const int64_t now_ns = loop_now_ns();
    bool any = false;
    m->timer_ns = 0;
    list_each_safe (at, &m->asks) {
        struct mirror_ask *a = container_of(at, struct mirror_ask, link);
        if (a->call != NULL) {
            any = true;
            note_progress(a);
            if (a->deadline_ns <= now_ns) {
                give_up(a, a->synced || a->is_txn ? ST_TIMEOUT : ST_NO_LEADER);
            }
        }
    }
    if (any) {
        mirror_look(m); /* the leader may be gone: see can_run() */
        mirror_wake_at(m, now_ns + TICK_MS * NS_PER_MS);
    }
    mirror_feed_on_time(m, now_ns);
}

/* --- the keystore's face --- */

static struct mirror_ask *ask_new(struct mirror *m, struct kv_call *call)
{
    must(!m->stopping);
    struct mirror_ask *a = xcalloc(1, sizeof *a);
    const int64_t ms =
        call->timeout_ms > 0 ? call->timeout_ms : m->options.request_ms;
    a->mirror = m;
    a->call = call;
    a->maker = call->maker;
    a->deadline_ns = loop_now_ns() + ms * NS_PER_MS;
    call->state = a;
    list_push(&m->asks, &a->link);
    mirror_wake_at(m, loop_now_ns() + TICK_MS * NS_PER_MS);
    mirror_look(m);
    return a;
}

static void range(struct kv *kv, struct kv_range *r)
{
    r->result = (struct kv_range_result){0};
    (void)ask_new(mirror_of(kv), &r->call);
}

static void txn(struct kv *kv, struct kv_txn *t)
{
    t->result = (struct kv_txn_result){0};
    ask_new(mirror_of(kv), &t->call)->is_txn = true;
}

static void compact(struct kv *kv, struct kv_compact *c)
{
    kv_compact(mirror_of(kv)->remote, c);
}

static void lease_done(struct kv_call *call)
{
    struct mirror_ask *a =
        container_of(call, struct mirror_ask, inner.lease.call);
    const enum status st = call->status;
    if (a->call == NULL) {
        ask_free(a);
        return;
    }
    struct kv_lease *lease = container_of(a->call, struct kv_lease, call);
    lease->result = a->inner.lease.result;
    answer(a, st);
}

/* What a revocation deletes is told in time by the watch. */
static void lease(struct kv *kv, struct kv_lease *l)
{
    struct mirror_ask *a = ask_new(mirror_of(kv), &l->call);
    if (l->call.last_known && mirror_is_stale(a->mirror)) {
        give_up(a, ST_NO_LEADER);
        return;
    }
    a->inner.lease = *l;
    a->inner.lease.call = (struct kv_call){.done = lease_done,
                                           .timeout_ms = l->call.timeout_ms,
                                           .essential = l->call.essential,
                                           .author = author_of(a)};
    a->stage = ASK_SENT;
    kv_lease(a->mirror->remote, &a->inner.lease);
}

static void cancel(struct kv *kv, struct kv_call *call)
{
    struct mirror_ask *a = call->state;
    (void)kv;
    if (a != NULL && a->call == call) {
        give_up(a, ST_CANCELED);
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
    ret->role = KV_ROLE_UNKNOWN; /* a copy knows less than a leader */
    ret->plain = m->plain;
    ret->denied = loop_now_ns() < m->denied_until_ns;
    if (!m->is_native) {
        ret->value_bytes_max = ret->behind_min = 0;
    }
    ret->keys_count = m->keys.entries.count;
    if (m->gate != NULL) {
        ret->unreachable_since_ns = m->gate->unreachable_since_ns;
        ret->has_last_known = mirror_has_last_known(m);
        ret->detection_ms = MIRROR_UNREACHABLE_MS + 2000; /* timers are late */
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

/* --- life --- */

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
    list_init(&m->asks);
    list_init(&m->over);
    list_init(&m->watches);
    mirror_keys_init(&m->keys);
    m->hook = (struct loop_hook){.run = end_of_turn, .arg = m};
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
    while (!list_is_empty(&m->asks)) {
        answer(container_of(m->asks.next, struct mirror_ask, link), ST_STOPPED);
    }
    loop_hook_remove(&m->hook);
    loop_timer_free(m->timer);
    loop_timer_free(m->refresh_timer);
    mirror_difference_clear(&m->difference);
    buf_fini(&m->page_key);
    mirror_keys_fini(&m->keys);
    free(m);
}

struct kv *mirror_kv(struct mirror *m)
{
    return &m->kv;
}
