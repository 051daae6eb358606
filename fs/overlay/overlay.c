/* The overlay as a keystore: requests, their order, and the end of holds. */

#include "fs/overlay/overlay.h"

#include "fs/core/access/users.h"
#include "fs/core/inode.h"
#include "fs/overlay/state.h"

#define RETRY_NS 500000000LL

/* A request of the mount, and what the store is asked for it. */
struct overlay_job {
    union {
        struct kv_call call;
        struct kv_range range;
        struct kv_txn txn;
    };
    struct list link; /* in sent or waiting */
    struct fs_overlay *o;
    struct kv_call *outer;
    struct overlay_plan plan;
    bool canceled;
    enum status refused; /* ST_OK: it is not */
};

static struct fs_overlay *overlay_of(struct kv *kv)
{
    return container_of(kv, struct fs_overlay, kv);
}

static void start_waiting(struct fs_overlay *o);

/* --- the end of holds --- */

/* The name is being written: its publication ends the hold. */
static bool is_being_written(const struct fs_overlay *o,
                             const struct overlay_hold *h)
{
    const struct fs_node *n = fs_node_find(o->fs, false, buf_bytes(&h->key));
    return n != NULL && !list_is_empty(&n->handles);
}

static void commit_next_hold(struct fs_overlay *o)
{
    struct fs *fs = o->fs;
    int64_t next_ns = INT64_MAX;
    if (fs->stopping || fs_request_is_busy(&o->commit)) {
        return;
    }
    list_each (at, &o->holds) {
        struct overlay_hold *h = container_of(at, struct overlay_hold, link);
        if (h->due_ns <= fs->now_ns &&
            (fs->phase != FS_PHASE_SERVING || is_being_written(o, h))) {
            h->due_ns = fs->now_ns + RETRY_NS;
        }
        if (h->due_ns <= fs->now_ns) {
            buf_clear(&o->commit_key);
            buf_append(&o->commit_key, buf_bytes(&h->key));
            buf_clear(&o->commit_author);
            buf_append(&o->commit_author, buf_bytes(&h->author));
            fs_request_prepare(&o->commit, FS_REQUEST_TXN);
            o->commit.call.author = buf_bytes(&o->commit_author);
            fs_request_start(&o->commit,
                             fs->now_ns + fs->options.timeout_ms * 1000000);
            fs_request_send(&o->commit);
            return;
        }
        next_ns = h->due_ns < next_ns ? h->due_ns : next_ns;
    }
    if (next_ns != INT64_MAX) {
        fs_timer_set(fs, &o->due, next_ns);
    }
}

/* A transaction that needs a range to be empty (rmdir) would find held keys in
 * the store, so their holds end first.  Guards and fences have no success
 * branch. */
static void end_holds_in(struct fs_overlay *o, const struct kv_txn_spec *spec)
{
    while (spec->success_count == 0 && spec->failure_count == 1 &&
           spec->failure[0].type == KV_OP_TXN) {
        spec = spec->failure[0].txn;
    }
    list_each (at, &o->holds) {
        struct overlay_hold *h = container_of(at, struct overlay_hold, link);
        for (size_t i = 0; i < spec->compares_count; i++) {
            const struct kv_keys *keys = &spec->compares[i].keys;
            if (!keys_single(keys) && keys_contain(keys, buf_bytes(&h->key))) {
                h->due_ns = 0;
            }
        }
    }
    commit_next_hold(o);
}

static void on_due(struct fs *fs, struct fs_timer *timer)
{
    (void)timer;
    commit_next_hold(fs->overlay);
}

/* The commit's event has ended the hold, unless it failed.  If the store has
 * refused, the key shows again with its old value. */
static void committed(struct fs_request *r, enum status st)
{
    struct fs_overlay *o = container_of(r, struct fs_overlay, commit);
    const struct bytes key = buf_bytes(&o->commit_key);
    struct overlay_hold *h = overlay_find_hold(o, key);
    fs_request_stop(r);
    if (h != NULL && (st == ST_TIMEOUT || st == ST_NO_LEADER ||
                      st == ST_TOO_MANY || is_being_written(o, h))) {
        h->due_ns = o->fs->now_ns + RETRY_NS;
    } else if (h != NULL) {
        struct overlay_effect drop = {.type = OVERLAY_DELETE, .from = key};
        overlay_apply(o, NULL, &drop, NULL);
        overlay_remove_hold(o, h);
        o->is_plan_stale = true;
    }
    commit_next_hold(o);
    start_waiting(o);
}

static const struct fs_request_ops commit_ops = {.done = committed};

/* --- jobs --- */

static struct overlay_job *job_new(struct fs_overlay *o, struct kv_call *outer)
{
    struct overlay_job *j = xcalloc(1, sizeof *j);
    j->o = o;
    j->outer = outer;
    list_init(&j->link);
    return j;
}

static void prepare(struct overlay_job *j, void (*done)(struct kv_call *call))
{
    j->call = (struct kv_call){.caller = j->outer->caller,
                               .timeout_ms = j->outer->timeout_ms,
                               .essential = j->outer->essential,
                               .last_known = j->outer->last_known,
                               .maker = j->outer->maker,
                               .author = j->outer->author,
                               .done = done};
    list_remove(&j->link);
    list_push(&j->o->sent, &j->link);
}

/* The caller's `done` may free the mount. */
static void reply(struct overlay_job *j, enum status st)
{
    list_remove(&j->link);
    j->outer->status = st;
    j->outer->header = j->call.header;
    j->outer->done(j->outer);
    arena_fini(&j->plan.arena);
    free(j);
}

static void on_refused(struct kv_call *call)
{
    struct overlay_job *j = container_of(call, struct overlay_job, call);
    reply(j, j->refused);
}

/* `done` must not be called from here: a local read carries the error. */
static void refuse(struct overlay_job *j, enum status st)
{
    j->refused = st;
    j->range =
        (struct kv_range){.spec = {.keys = {.key = j->o->fs->options.prefix},
                                   .keys_only = true,
                                   .serializable = true}};
    prepare(j, on_refused);
    j->call.caller = NULL;
    kv_range(j->o->fs->store, &j->range);
}

static void on_range(struct kv_call *call)
{
    struct overlay_job *j = container_of(call, struct overlay_job, call);
    struct kv_range *outer = container_of(j->outer, struct kv_range, call);
    if (call->status == ST_OK) {
        outer->result = j->range.result;
        overlay_merge(j->o, &j->plan.arena, &outer->spec, &outer->result);
    }
    reply(j, call->status);
}

static void range(struct kv *kv, struct kv_range *outer)
{
    struct overlay_job *j = job_new(overlay_of(kv), &outer->call);
    j->range.spec = outer->spec;
    if (outer->spec.revision >= OVERLAY_REVISION_MIN) {
        j->range.spec.revision = 0; /* entries have no history */
    }
    prepare(j, on_range);
    kv_range(j->o->fs->store, &j->range);
}

static void on_txn(struct kv_call *call);

static void start(struct overlay_job *j)
{
    struct fs_overlay *o = j->o;
    const struct kv_txn *outer = container_of(j->outer, struct kv_txn, call);
    const struct overlay_hold *h =
        outer == &o->commit.txn
            ? overlay_find_hold(o, buf_bytes(&o->commit_key))
            : NULL;
    enum status st = j->canceled ? ST_CANCELED : ST_OK;
    arena_fini(&j->plan.arena);
    j->plan = (struct overlay_plan){.writes = false};
    if (st == ST_OK && h != NULL) {
        overlay_plan_commit(o, h, &j->plan);
    } else if (st == ST_OK) {
        st = overlay_plan(o, &outer->spec, &j->plan);
    }
    const bool exclusive = j->plan.effects_count > 0 || h != NULL;
    /* The store does not see the local writes, so it cannot authorize them. */
    if (st == ST_OK && exclusive &&
        fs_users_lack(o->fs, outer->call.caller, &outer->spec)) {
        st = ST_DENIED;
    }
    if (st != ST_OK) {
        refuse(j, st);
        return;
    }
    j->txn = (struct kv_txn){.spec = j->plan.sent,
                             .large = outer->large || j->plan.large};
    prepare(j, on_txn);
    if (exclusive) {
        o->active = j;
        o->active_plan = &j->plan;
        o->active_author = outer->call.author;
        o->is_plan_stale = false;
        j->call.maker = j;
    }
    kv_txn(o->fs->store, &j->txn);
}

static void start_waiting(struct fs_overlay *o)
{
    while (o->active == NULL && !list_is_empty(&o->waiting)) {
        start(container_of(o->waiting.next, struct overlay_job, link));
    }
}

static void on_txn(struct kv_call *call)
{
    struct overlay_job *j = container_of(call, struct overlay_job, call);
    struct fs_overlay *o = j->o;
    struct kv_txn *outer = container_of(j->outer, struct kv_txn, call);
    const bool was_active = o->active == j;
    bool again = false;
    if (call->status == ST_OK && outer != &o->commit.txn && !o->fs->stopping) {
        outer->result = j->txn.result;
        again = (was_active && o->is_plan_stale && !j->plan.writes) ||
                !overlay_finish(o, &j->plan, &outer->spec, &outer->result);
    }
    if (was_active) {
        o->active = NULL;
        o->active_plan = NULL;
    }
    if (again) {
        start(j);
    }
    /* Holds that are due come before the transactions that wait. */
    if (was_active && (outer != &o->commit.txn || o->fs->stopping)) {
        commit_next_hold(o);
        start_waiting(o);
    }
    if (!again) {
        reply(j, call->status);
    }
}

static bool is_read(const struct kv_txn_spec *spec)
{
    bool read = spec->compares_count == 0 && spec->success_count > 0;
    for (size_t i = 0; read && i < spec->success_count; i++) {
        read = spec->success[i].type == KV_OP_RANGE;
    }
    return read;
}

static void txn(struct kv *kv, struct kv_txn *outer)
{
    struct fs_overlay *o = overlay_of(kv);
    struct overlay_job *j = job_new(o, &outer->call);
    if (is_read(&outer->spec)) {
        start(j);
        return;
    }
    if (outer == &o->commit.txn) {
        list_push(o->waiting.next, &j->link); /* before the first */
    } else {
        end_holds_in(o, &outer->spec);
        list_push(&o->waiting, &j->link);
    }
    start_waiting(o);
}

static struct overlay_job *job_in(const struct list *jobs,
                                  const struct kv_call *outer)
{
    list_each (at, jobs) {
        struct overlay_job *j = container_of(at, struct overlay_job, link);
        if (j->outer == outer) {
            return j;
        }
    }
    return NULL;
}

static void cancel(struct kv *kv, struct kv_call *call)
{
    struct fs_overlay *o = overlay_of(kv);
    struct overlay_job *j = job_in(&o->waiting, call);
    if (j != NULL) {
        refuse(j, ST_CANCELED);
    } else if ((j = job_in(&o->sent, call)) != NULL) {
        j->canceled = true;
        kv_cancel(o->fs->store, &j->call);
    } else {
        kv_cancel(o->fs->store, call);
    }
}

/* --- watches: only the inode table's sees the overlay --- */

static void on_feed_end(struct kv_watch *feed, enum status why,
                        int64_t compact_revision)
{
    struct fs_overlay *o = container_of(feed, struct fs_overlay, feed);
    struct kv_watch *outer = o->outer;
    o->outer = NULL;
    outer->on_end(outer, why, compact_revision);
}

static void watch(struct kv *kv, struct kv_watch *w)
{
    struct fs_overlay *o = overlay_of(kv);
    if (w->first && keys_contain(&w->keys, o->fs->options.prefix)) {
        o->outer = w;
        o->feed = (struct kv_watch){.keys = w->keys,
                                    .start_revision = w->start_revision,
                                    .first = true,
                                    .on_events = overlay_on_events,
                                    .on_end = on_feed_end};
        w = &o->feed;
    }
    kv_watch(o->fs->store, w);
}

static void unwatch(struct kv *kv, struct kv_watch *w)
{
    struct fs_overlay *o = overlay_of(kv);
    if (w == o->outer) {
        o->outer = NULL;
        w = &o->feed;
    }
    kv_unwatch(o->fs->store, w);
}

static int64_t watched(struct kv *kv, const struct kv_watch *w)
{
    const struct fs_overlay *o = overlay_of(kv);
    return kv_watched(o->fs->store, w == o->outer ? &o->feed : w);
}

/* --- the rest --- */

static bool peek(struct kv *kv, struct bytes key, struct kv_item *ret)
{
    return overlay_peek(overlay_of(kv), key, ret);
}

static void compact(struct kv *kv, struct kv_compact *request)
{
    kv_compact(overlay_of(kv)->fs->store, request);
}

static void lease(struct kv *kv, struct kv_lease *request)
{
    kv_lease(overlay_of(kv)->fs->store, request);
}

static enum status revision_at(struct kv *kv, int64_t time_ns, int64_t *ret)
{
    return kv_revision_at(overlay_of(kv)->fs->store, time_ns, ret);
}

static void status(struct kv *kv, struct kv_status *ret)
{
    kv_status(overlay_of(kv)->fs->store, ret);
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
                                  .revision_at = revision_at,
                                  .status = status};

void fs_overlay_init(struct fs *fs)
{
    if (!fs->options.plain_keys) {
        return;
    }
    struct fs_overlay *o = xcalloc(1, sizeof *o);
    o->kv.ops = &ops;
    o->fs = fs;
    o->revision = OVERLAY_REVISION_MIN;
    o->due.fire = on_due;
    list_init(&o->holds);
    list_init(&o->sent);
    list_init(&o->waiting);
    fs->overlay = o;
    fs->kv = &o->kv;
    fs_request_init(&o->commit, fs, &commit_ops);
}

void fs_overlay_end(struct fs *fs)
{
    if (fs->overlay != NULL) {
        fs_timer_stop(fs, &fs->overlay->due);
        fs_request_abandon(&fs->overlay->commit);
    }
}

void fs_overlay_fini(struct fs *fs)
{
    struct fs_overlay *o = fs->overlay;
    if (o == NULL) {
        return;
    }
    while (o->holds_count > 0) {
        overlay_remove_hold(
            o, container_of(o->holds.next, struct overlay_hold, link));
    }
    while (o->entries.count > 0) {
        overlay_remove(o, overlay_from(o, BYTES_NONE));
    }
    buf_fini(&o->commit_key);
    buf_fini(&o->commit_author);
    free(o);
    fs->overlay = NULL;
    fs->kv = fs->store;
}

bool fs_overlay_is_idle(const struct fs *fs)
{
    return fs->overlay == NULL || !fs_request_is_busy(&fs->overlay->commit);
}
