/* The fake keystore.  It drives the store as node/replica does: a write is
 * encoded as a command and applied, `first` watches are notified, the caller is
 * answered, and then the other watches are notified. */

#include "tests/fs/fake_kv.h"

#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "lib/base/arena.h"
#include "lib/base/hmap.h"
#include "lib/base/must.h"
#include "lib/kv/edit.h"
#include "store/store.h"

/* In kv_call.ticket. */
enum request { RANGE, TXN, LEASE, FOREIGN };

static struct fake_kv *fake_of(struct kv *kv)
{
    return container_of(kv, struct fake_kv, kv);
}

/* The store is never flushed, so it needs its files only while it opens.  They
 * are in memory if possible, because creating them takes several syncs. */
static struct store *open_store(void)
{
    char path[64];
    (void)snprintf(path, sizeof path, "%s/keelfs-fake-XXXXXX",
                   access("/dev/shm", W_OK) == 0 ? "/dev/shm" : "/tmp");
    must(mkdtemp(path) != NULL);
    struct store_options options;
    store_options_default(&options);
    options.map_size = 1 << 20;
    struct store *s;
    struct fault fault;
    must(store_open(path, &options, &s, &fault) == ST_OK);
    DIR *d = opendir(path);
    must(d != NULL);
    for (const struct dirent *e; (e = readdir(d)) != NULL;) {
        must(e->d_name[0] == '.' || unlinkat(dirfd(d), e->d_name, 0) == 0);
    }
    must(closedir(d) == 0 && rmdir(path) == 0);
    return s;
}

/* --- results --- */

/* Removes what f->server would not have sent. */
static void adapt_item(const struct fake_kv *f, struct bytes key,
                       struct kv_item *item)
{
    if (f->server == FAKE_MEMBER) {
        item->ino += item->ino == 0 ? 0 : f->ino_offset;
        return;
    }
    item->written_ns = item->changed_ns = 0;
    item->author = BYTES_NONE;
    item->ino = hash_bytes(key, (uint64_t)item->create_revision);
    if (f->server == FAKE_ETCD) {
        item->ino = 0;
        item->mtime_ns = 0;
    }
}

static void adapt_range(struct fake_kv *f, const struct kv_range_result *r)
{
    struct kv_item *items = (void *)(uintptr_t)r->items; /* in an arena */
    for (size_t i = 0; i < r->items_count; i++) {
        adapt_item(f, items[i].key, &items[i]);
        f->fetched += items[i].value.size;
    }
}

/* Also counts the bytes that the operations have stored. */
static void adapt_txn(struct fake_kv *f, const struct kv_txn_spec *spec,
                      const struct kv_txn_result *r)
{
    const struct kv_op *ops = r->succeeded ? spec->success : spec->failure;
    for (size_t i = 0; i < r->results_count; i++) {
        if (ops[i].type == KV_OP_RANGE) {
            adapt_range(f, &r->results[i].range);
        } else if (ops[i].type == KV_OP_TXN) {
            adapt_txn(f, ops[i].txn, r->results[i].txn);
        } else if (ops[i].type == KV_OP_PUT) {
            f->sent += ops[i].put.value.size;
        }
    }
}

/* --- watches --- */

/* The watch on the store that serves a caller's watch. */
struct relay {
    struct kv_watch watch;
    struct kv_watch *outer;
    struct fake_kv *f;
};

static void relay_events(struct kv_watch *watch, const struct kv_event *events,
                         size_t count, struct kv_header header)
{
    const struct relay *r = container_of(watch, struct relay, watch);
    struct kv_event *adapted = xcalloc(count, sizeof *adapted);
    for (size_t i = 0; i < count; i++) {
        const struct kv_event *e = &events[i];
        adapted[i] = r->f->server != FAKE_ETCD
                         ? *e
                         : (struct kv_event){.type = e->type,
                                             .item = e->item,
                                             .prev = e->prev};
        adapt_item(r->f, e->item.key, &adapted[i].item);
    }
    r->outer->maker = watch->maker;
    r->outer->on_events(r->outer, adapted, count, header);
    free(adapted);
}

static void unwatch(struct kv *kv, struct kv_watch *w)
{
    struct relay *r = w->state;
    if (r != NULL) {
        store_unwatch(fake_of(kv)->store, &r->watch);
        list_remove(&w->link);
        w->state = NULL;
        free(r);
    }
}

static void relay_end(struct kv_watch *watch, enum status why,
                      int64_t compact_revision)
{
    const struct relay *r = container_of(watch, struct relay, watch);
    struct kv_watch *outer = r->outer;
    unwatch(&r->f->kv, outer);
    outer->on_end(outer, why, compact_revision);
}

static void watch(struct kv *kv, struct kv_watch *w)
{
    struct relay *r = xmalloc(sizeof *r);
    *r = (struct relay){.watch = *w, .outer = w, .f = fake_of(kv)};
    r->watch.on_events = relay_events;
    r->watch.on_end = relay_end;
    w->state = r;
    list_push(&r->f->watches, &w->link);
    store_watch(r->f->store, &r->watch);
}

static int64_t watched(struct kv *kv, const struct kv_watch *w)
{
    const struct relay *r = w->state;
    return r == NULL ? 0 : store_watched(fake_of(kv)->store, &r->watch);
}

static void notify_first(struct fake_kv *f, const void *maker)
{
    while (store_tell(f->store, f->status.header, maker)) {
    }
}

/* --- commands --- */

/* Begins f->command.  The time advances by 1 µs with each revision. */
static struct store_stamp begin_command(struct fake_kv *f)
{
    buf_clear(&f->command);
    return (struct store_stamp){
        .time_ns = FAKE_TIME_NS + (store_revision(f->store) + 1) * 1000,
        .member = f->status.header.member_id,
        .format = STORE_FORMAT_MAX};
}

static struct store_outcome apply(struct fake_kv *f, const void *maker)
{
    struct store_outcome outcome;
    struct fault fault;
    notify_first(f, NULL); /* a new watch may begin in the past */
    must(store_apply(f->store, store_applied_index(f->store) + 1, 1,
                     buf_bytes(&f->command), &outcome, &fault) == ST_OK);
    f->writes += store_revision(f->store) > f->status.header.revision;
    f->status.header.revision = store_revision(f->store);
    f->status.compact_revision = store_compact_revision(f->store);
    notify_first(f, maker);
    return outcome;
}

/* Copies a transaction as a member proposes it: an append (kv_put.behind)
 * becomes a splice.  Returns false if f->server cannot run it. */
static bool prepare(const struct fake_kv *f, struct arena *a,
                    const struct kv_txn_spec *txn, struct kv_txn_spec *ret)
{
    const size_t count = txn->success_count + txn->failure_count;
    struct kv_op *ops = arena_new(a, count + 1, sizeof *ops);
    *ret = *txn;
    ret->success = ops;
    ret->failure = ops + txn->success_count;
    for (size_t i = 0; i < count; i++) {
        struct kv_op *op = &ops[i];
        *op = i < txn->success_count ? txn->success[i]
                                     : txn->failure[i - txn->success_count];
        if (op->type == KV_OP_MOVE && f->server == FAKE_ETCD) {
            return false;
        }
        if (op->type == KV_OP_TXN) {
            struct kv_txn_spec *inner = arena_new(a, 1, sizeof *inner);
            if (!prepare(f, a, op->txn, inner)) {
                return false;
            }
            op->txn = inner;
        } else if (op->type == KV_OP_PUT && op->put.behind != 0) {
            must(f->status.behind_min > 0);
            struct store_splice *splice = arena_new(a, 1, sizeof *splice);
            *splice = (struct store_splice){.base = op->put.behind,
                                            .head = op->put.behind_size,
                                            .ranges = op->put.ranges,
                                            .sets_times_sum =
                                                op->put.ranges.size > 0};
            must(f->status.patches || splice->ranges.size == 0);
            op->put.splice = splice;
        }
    }
    return true;
}

/* Sizes are left to the caller: tests set limits that no request would fit. */
static enum status run_txn(struct fake_kv *f, struct kv_txn *t)
{
    struct fault fault;
    struct arena arena = {0};
    struct kv_txn_spec spec;
    enum status st = prepare(f, &arena, &t->spec, &spec)
                         ? store_check_txn(f->store, &t->spec, UINT32_MAX)
                         : ST_UNSUPPORTED;
    if (st == ST_OK && store_txn_is_read(&spec)) {
        st = store_read_txn(f->store, &t->spec, f->results, &t->result, &fault);
    } else if (st == ST_OK) {
        struct store_stamp stamp = begin_command(f);
        stamp.id = t->id;
        store_encode_txn(&stamp, &spec, &f->command);
        store_encode_author(&stamp, t->call.author, &f->command);
        const struct store_outcome outcome = apply(f, t->call.maker);
        st = outcome.status;
        if (st == ST_OK) {
            t->result = *outcome.txn;
        }
    }
    if (st == ST_OK) {
        adapt_txn(f, &t->spec, &t->result);
    }
    arena_fini(&arena);
    return st;
}

/* --- leases --- */

static struct fake_lease *lease_of(struct fake_kv *f, int64_t id)
{
    for (size_t i = 0; i < FAKE_LEASES; i++) {
        if (f->leases[i].id == id) {
            return &f->leases[i];
        }
    }
    return NULL;
}

static enum status grant(struct fake_kv *f, struct kv_lease *lease)
{
    struct fake_lease *l = lease_of(f, 0);
    int64_t id = lease->id;
    for (int64_t next = 0x1000; id == 0; next++) {
        id = lease_of(f, next) == NULL ? next : 0;
    }
    if (l == NULL) {
        return ST_TOO_MANY;
    }
    if (lease->ttl_s > KV_LEASE_TTL_MAX) {
        return ST_LEASE_TTL_TOO_LARGE;
    }
    const int64_t ttl_s = lease->ttl_s > 1 ? lease->ttl_s : 1;
    const struct store_stamp stamp = begin_command(f);
    store_encode_lease_grant(&stamp, id, ttl_s, &f->command);
    if (lease->for_locks) {
        store_encode_for_locks(&stamp, &f->command);
    }
    const enum status st = apply(f, NULL).status;
    if (st == ST_OK) {
        *l = (struct fake_lease){id, ttl_s, ttl_s};
        lease->result = (struct kv_lease_result){
            .id = id, .ttl_s = ttl_s, .granted_ttl_s = ttl_s};
    }
    return st;
}

enum status fake_revoke(struct fake_kv *f, int64_t id)
{
    struct fake_lease *l = id == 0 ? NULL : lease_of(f, id);
    if (l == NULL) {
        return ST_LEASE_NOT_FOUND;
    }
    *l = (struct fake_lease){0};
    const struct store_stamp stamp = begin_command(f);
    store_encode_lease_revoke(&stamp, id, 0, &f->command);
    return apply(f, NULL).status;
}

static enum status list_keys(struct fake_kv *f, int64_t id,
                             struct kv_lease_result *ret)
{
    struct fault fault;
    struct store_lease lease;
    bool found;
    must(store_lease(f->store, id, &found, &lease, &fault) == ST_OK && found);
    ret->for_locks = lease.for_locks;
    return store_lease_keys(f->store, id, f->results, &ret->keys,
                            &ret->keys_count, &fault);
}

static enum status run_lease(struct fake_kv *f, struct kv_lease *lease)
{
    struct kv_lease_result *r = &lease->result;
    struct fake_lease *l = lease->id == 0 ? NULL : lease_of(f, lease->id);
    switch (lease->op) {
    case KV_LEASE_GRANT:
        return grant(f, lease);
    case KV_LEASE_REVOKE:
        return fake_revoke(f, lease->id);
    case KV_LEASE_KEEPALIVE:
        if (l != NULL) {
            l->left_s = r->ttl_s = l->ttl_s;
            f->renewals++;
        }
        return ST_OK;
    case KV_LEASE_TTL:
        r->ttl_s = l == NULL ? -1 : l->left_s;
        r->granted_ttl_s = l == NULL ? 0 : l->ttl_s;
        return l != NULL && lease->with_keys ? list_keys(f, l->id, r) : ST_OK;
    case KV_LEASE_LIST: {
        int64_t *ids = f->listed;
        for (size_t i = 0; i < FAKE_LEASES; i++) {
            if (f->leases[i].id != 0) {
                ids[r->ids_count++] = f->leases[i].id;
            }
        }
        r->ids = ids;
        return ST_OK;
    }
    }
    return ST_INVALID;
}

/* --- requests --- */

static void submit(struct fake_kv *f, struct kv_call *call, enum request kind)
{
    call->ticket = kind;
    call->status = ST_OK;
    f->asked++;
    list_push(&f->requests, &call->link);
}

static void submit_range(struct kv *kv, struct kv_range *range)
{
    fake_of(kv)->linearizable += !range->spec.serializable;
    submit(fake_of(kv), &range->call, RANGE);
}

static void submit_txn(struct kv *kv, struct kv_txn *txn)
{
    /* A mount that knows no role leaves the IDs to its client. */
    if (txn->id.writer == 0 && kv_txn_edit(&txn->spec) != NULL) {
        struct fake_kv *f = fake_of(kv);
        struct kv_open_write write = {.number = 0};
        txn->id = kv_writer_begin(&f->writer, &write, store_revision(f->store));
        kv_writer_end(&f->writer, &write, f->lies > 0 ? f->lie : f->fail);
    }
    const struct kv_txn_spec *t = &txn->spec;
    fake_of(kv)->linearizable +=
        !store_txn_is_read(t) || t->success_count == 0 ||
        t->success[0].type != KV_OP_RANGE || !t->success[0].range.serializable;
    submit(fake_of(kv), &txn->call, TXN);
}

static void submit_lease(struct kv *kv, struct kv_lease *lease)
{
    lease->result = (struct kv_lease_result){0};
    submit(fake_of(kv), &lease->call, LEASE);
}

void fake_kv_queue(struct fake_kv *f, struct kv_call *call)
{
    submit(f, call, FOREIGN);
}

static void cancel(struct kv *kv, struct kv_call *call)
{
    fake_of(kv)->cancelled++;
    call->status = ST_CANCELED;
}

static bool peek(struct kv *kv, struct bytes key, struct kv_item *ret)
{
    const bool found = store_peek(fake_of(kv)->store, key, ret);
    if (found) {
        adapt_item(fake_of(kv), key, ret);
    }
    return found;
}

static void status(struct kv *kv, struct kv_status *ret)
{
    const struct fake_kv *f = fake_of(kv);
    *ret = f->status;
    ret->plain = f->server != FAKE_MEMBER;
    ret->behind_min = ret->plain ? 0 : ret->behind_min;
    ret->patches = ret->patches && ret->behind_min > 0;
    ret->edits = ret->edits && !ret->plain && f->status.patches;
}

static enum status authorize(struct fake_kv *f, const struct kv_call *call,
                             const struct kv_txn_spec *txn)
{
    return f->judge == NULL ? ST_OK : f->judge(f, call->caller, txn);
}

static enum status answer_range(struct fake_kv *f, struct kv_range *r)
{
    struct fault fault;
    const struct kv_op op = {.type = KV_OP_RANGE, .range = r->spec};
    enum status st = authorize(
        f, &r->call, &(struct kv_txn_spec){.success = &op, .success_count = 1});
    if (st == ST_OK) {
        st = store_range(f->store, &r->spec, f->results, &r->result, &fault);
    }
    if (st == ST_OK) {
        adapt_range(f, &r->result);
    }
    return st;
}

static enum status answer_txn(struct fake_kv *f, struct kv_txn *t)
{
    enum status st = authorize(f, &t->call, &t->spec);
    if (st != ST_OK) {
        return st;
    }
    const bool is_write = !store_txn_is_read(&t->spec);
    void (*before)(struct fake_kv *) = f->before_txn;
    if (is_write && before != NULL) {
        f->before_txn = NULL;
        before(f);
    }
    st = run_txn(f, t);
    if (is_write && f->lies > 0) {
        f->lies--;
        st = f->lie;
    }
    return st;
}

static enum status answer(struct fake_kv *f, struct kv_call *call)
{
    switch ((enum request)call->ticket) {
    case RANGE:
        return answer_range(f, container_of(call, struct kv_range, call));
    case TXN:
        return answer_txn(f, container_of(call, struct kv_txn, call));
    case LEASE:
        return run_lease(f, container_of(call, struct kv_lease, call));
    case FOREIGN:
        break;
    }
    return ST_OK;
}

bool fake_kv_answer_one(struct fake_kv *f)
{
    struct list *at = list_pop(&f->requests);
    if (at == NULL) {
        return false;
    }
    struct kv_call *call = container_of(at, struct kv_call, link);
    if (call->status == ST_OK) {
        call->status = f->fail != ST_OK ? f->fail : answer(f, call);
    }
    call->header = f->status.header;
    call->done(call);
    store_results_clear(f->results);
    return true;
}

size_t fake_kv_waiting(const struct fake_kv *f)
{
    size_t count = 0;
    list_each (at, &f->requests) {
        count++;
    }
    return count;
}

bool fake_kv_pump(struct fake_kv *f)
{
    bool any = false;
    struct list held;
    list_init(&held);
    notify_first(f, NULL);
    for (size_t left = fake_kv_waiting(f); left > 0; left--) {
        struct kv_call *call =
            container_of(f->requests.next, struct kv_call, link);
        if (f->hold && call->status == ST_OK) {
            list_remove(&call->link);
            list_push(&held, &call->link);
        } else {
            any = fake_kv_answer_one(f) || any;
        }
    }
    list_splice(&held, &f->requests);
    list_splice(&f->requests, &held);
    if (!f->hold_events) {
        any = any || store_has_news(f->store);
        while (store_deliver(f->store, f->status.header)) {
        }
    }
    return any;
}

/* --- the test's side --- */

void fake_kv_init(struct fake_kv *f)
{
    static const struct kv_ops ops = {.range = submit_range,
                                      .txn = submit_txn,
                                      .lease = submit_lease,
                                      .cancel = cancel,
                                      .watch = watch,
                                      .unwatch = unwatch,
                                      .watched = watched,
                                      .peek = peek,
                                      .status = status};
    *f = (struct fake_kv){.kv.ops = &ops,
                          .store = open_store(),
                          .results = store_results_new(),
                          .gotten = store_results_new()};
    f->status = (struct kv_status){.header = {.cluster_id = 0xc1,
                                              .member_id = 0xa1,
                                              .revision = 1,
                                              .raft_term = 3},
                                   .leader = 0xa1,
                                   .writable = true,
                                   .size_bytes = 1 << 20,
                                   .used_bytes = 1 << 19,
                                   .quota_bytes = 1 << 30,
                                   .log_bytes = 1 << 27,
                                   .log_entries = 5077,
                                   .keys_count = 3,
                                   .request_bytes_max = 1536 * 1024,
                                   .behind_min = 1,
                                   .patches = true,
                                   .edits = true};
    kv_writer_init(&f->writer, 1);
    list_init(&f->requests);
    list_init(&f->watches);
}

void fake_kv_fini(struct fake_kv *f)
{
    list_each_safe (at, &f->watches) {
        unwatch(&f->kv, container_of(at, struct kv_watch, link));
    }
    store_close(f->store);
    store_results_free(f->results);
    store_results_free(f->gotten);
    buf_fini(&f->command);
}

bool fake_accepts(const void *fake, const struct kv_txn_spec *txn)
{
    const struct fake_kv *f = fake;
    return store_check_txn(f->store, txn, UINT32_MAX) == ST_OK;
}

int64_t fake_apply(struct fake_kv *f, const struct kv_op *ops, size_t count)
{
    const struct kv_txn_spec txn = {.success = ops, .success_count = count};
    must(store_check_txn(f->store, &txn, UINT32_MAX) == ST_OK);
    const struct store_stamp stamp = begin_command(f);
    store_encode_txn(&stamp, &txn, &f->command);
    must(apply(f, NULL).status == ST_OK);
    return f->status.header.revision;
}

static int64_t put(struct fake_kv *f, struct kv_put p)
{
    return fake_apply(f, &(struct kv_op){.type = KV_OP_PUT, .put = p}, 1);
}

static int64_t move(struct fake_kv *f, struct kv_move m)
{
    return fake_apply(f, &(struct kv_op){.type = KV_OP_MOVE, .move = m}, 1);
}

int64_t fake_put_bytes(struct fake_kv *f, struct bytes key, struct bytes value)
{
    return put(f, (struct kv_put){.key = key, .value = value});
}

int64_t fake_put(struct fake_kv *f, const char *key, const char *value)
{
    return fake_put_bytes(f, bytes_of(key), bytes_of(value));
}

int64_t fake_put_lease(struct fake_kv *f, const char *key, const char *value,
                       int64_t lease)
{
    if (lease != 0 && lease_of(f, lease) == NULL) {
        fake_grant(f, lease, 60);
    }
    return put(f, (struct kv_put){.key = bytes_of(key),
                                  .value = bytes_of(value),
                                  .lease = lease});
}

int64_t fake_put_attrs(struct fake_kv *f, const char *key, struct bytes attrs)
{
    return put(f, (struct kv_put){.key = bytes_of(key),
                                  .ignore_value = true,
                                  .ignore_lease = true,
                                  .set_attrs = true,
                                  .attrs = attrs});
}

int64_t fake_delete(struct fake_kv *f, const char *key)
{
    const struct kv_op op = {.type = KV_OP_DELETE_RANGE,
                             .delete_range.keys.key = bytes_of(key)};
    return fake_apply(f, &op, 1);
}

int64_t fake_move(struct fake_kv *f, const char *from, const char *to,
                  bool prefix, bool keep_target)
{
    return move(f, (struct kv_move){.from = bytes_of(from),
                                    .to = bytes_of(to),
                                    .prefix = prefix,
                                    .whole = prefix,
                                    .keep_target = keep_target});
}

int64_t fake_exchange(struct fake_kv *f, const char *a, const char *b)
{
    return move(f, (struct kv_move){.from = bytes_of(a),
                                    .to = bytes_of(b),
                                    .exchange = true});
}

void fake_grant(struct fake_kv *f, int64_t id, int64_t ttl_s)
{
    must(grant(f, &(struct kv_lease){.id = id, .ttl_s = ttl_s}) == ST_OK);
}

void fake_compact(struct fake_kv *f)
{
    const struct store_stamp stamp = begin_command(f);
    store_encode_compact(&stamp, store_revision(f->store), &f->command);
    must(apply(f, NULL).status == ST_OK);
}

void fake_end_watches(struct fake_kv *f, enum status why)
{
    (void)store_end_watches(f->store, why);
}

void fake_miss(struct fake_kv *f)
{
    fake_end_watches(f, ST_COMPACTED);
}

void fake_restore(struct fake_kv *f, struct fake_kv *backup)
{
    struct store *old = f->store;
    f->store = backup->store;
    backup->store = old;
    f->status.header.revision = store_revision(f->store);
    store_give_watches(f->store, store_take_watches(old, NULL));
    fake_kv_fini(backup);
}

const struct kv_item *fake_get_bytes(const struct fake_kv *f, struct bytes key)
{
    struct kv_range_result r;
    struct fault fault;
    must(store_range(f->store, &(struct kv_range_spec){.keys.key = key},
                     f->gotten, &r, &fault) == ST_OK);
    return r.items_count > 0 ? r.items : NULL;
}

const struct kv_item *fake_get(const struct fake_kv *f, const char *key)
{
    return fake_get_bytes(f, bytes_of(key));
}
