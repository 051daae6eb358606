#include "node/replica/reader_limits.h"

#include <stdlib.h>

#include "lib/base/array.h"
#include "lib/base/must.h"
#include "lib/base/time_units.h"
#include "lib/kv/locks.h"
#include "store/quota/tenants.h"

/* A lease that is missing from the store still counts against its user's limit
 * for this long, because its grant may be in flight. */
#define GRANT_NS (10 * SECOND_NS)
/* Recounting a user's lock records takes time, so the rate limit treats it like
 * a write of this size. */
#define RECOUNT_BYTES 4096
/* An upper bound on the size of the log entry for a mount's unlock. */
#define UNLOCK_BYTES_MAX 1024

/* A user with quotas may have one lease for so many bytes of them, and at most
 * one for so many bytes of the store's quota. Lock sessions count separately.
 */
#define TENANT_LEASE_BYTES 32
#define STORE_LEASE_BYTES  4096
/* The pause after counting a user's leases, for each lease in the store. */
#define COUNT_PAUSE_NS 20000

struct used_lease {
    int64_t id;
    int64_t used_ns;
};

struct reader {
    struct omap_node node;
    struct buf name;
    /* For the rate limit: the time at which the user's past writes would have
     * finished at the allowed rate. */
    int64_t paid_ns;
    uint64_t held; /* upper bound on the bytes of the user's lock records */
    struct used_lease *leases;
    size_t leases_count, leases_capacity;
    /* For a user with quotas: its leases at the last count plus its grants
     * since, or 0; and when they may be counted again. */
    uint64_t owned[2]; /* by kv_lease.for_locks */
    int64_t recount_ns;
};

/* --- limiting a user's write rate --- */

static int64_t duration_of(uint64_t bytes)
{
    return (int64_t)bytes * (SECOND_NS / KV_READER_BYTES_PER_S);
}

/* Whether a request of this size would exceed the burst. One that is larger
 * than the whole burst waits until none of the burst is used. */
static bool is_too_fast(const struct reader *r, uint64_t bytes, int64_t now_ns)
{
    const uint64_t rest =
        bytes < KV_READER_BURST_BYTES ? KV_READER_BURST_BYTES - bytes : 0;
    return r->paid_ns - now_ns > duration_of(rest);
}

static void charge(struct reader *r, uint64_t bytes, int64_t now_ns)
{
    r->paid_ns =
        (r->paid_ns > now_ns ? r->paid_ns : now_ns) + duration_of(bytes);
}

/* --- limiting a user's number of leases --- */

/* Forgets the leases that have ended. Returns how many of the user's leases are
 * in the store. */
static size_t count_leases(struct reader *r, const struct store *s,
                           int64_t now_ns)
{
    size_t live = 0, kept = 0;
    for (size_t i = 0; i < r->leases_count; i++) {
        struct store_lease lease;
        bool found = true; /* stays true if the store cannot be read */
        (void)!store_lease(s, r->leases[i].id, &found, &lease, NULL);
        live += found ? 1 : 0;
        if (found || now_ns - r->leases[i].used_ns < GRANT_NS) {
            r->leases[kept++] = r->leases[i];
        }
    }
    r->leases_count = kept;
    return live;
}

/* Records a use of the lease. Returns false if the user has too many other
 * leases. */
static bool use_lease(struct reader *r, const struct store *s, int64_t id,
                      int64_t now_ns)
{
    for (size_t i = 0; i < r->leases_count; i++) {
        if (r->leases[i].id == id) {
            r->leases[i].used_ns = now_ns;
            return true;
        }
    }
    if (r->leases_count >= KV_READER_LEASES_MAX &&
        count_leases(r, s, now_ns) >= KV_READER_LEASES_MAX) {
        return false;
    }
    array_grow(r->leases, r->leases_count, r->leases_capacity);
    r->leases[r->leases_count++] = (struct used_lease){id, now_ns};
    return true;
}

/* --- tracking read-only users --- */

static void forget(struct reader_limits *l, struct reader *r)
{
    omap_remove(&l->readers, &r->node);
    buf_fini(&r->name);
    free(r->leases);
    free(r);
}

void reader_limits_fini(struct reader_limits *l)
{
    struct omap_node *at;
    while ((at = omap_from(&l->readers, BYTES_NONE)) != NULL) {
        forget(l, container_of(at, struct reader, node));
    }
}

static void sweep(struct reader_limits *l, const struct store *s,
                  int64_t now_ns)
{
    struct omap_node *at = omap_from(&l->readers, BYTES_NONE);
    while (at != NULL) {
        struct reader *r = container_of(at, struct reader, node);
        at = omap_next(at);
        (void)count_leases(r, s, now_ns);
        if (r->leases_count == 0 && r->paid_ns <= now_ns) {
            forget(l, r);
        }
    }
    l->sweep_at = 2 * l->readers.count + 64;
}

static struct reader *reader_of(struct reader_limits *l, const struct store *s,
                                struct bytes name, int64_t now_ns)
{
    struct omap_node *at = omap_from(&l->readers, name);
    if (at != NULL && bytes_equal(at->key, name)) {
        return container_of(at, struct reader, node);
    }
    if (l->readers.count >= l->sweep_at) {
        sweep(l, s, now_ns);
    }
    struct reader *r = xcalloc(1, sizeof *r);
    buf_append(&r->name, name);
    r->node.key = buf_bytes(&r->name);
    r->paid_ns = now_ns;
    (void)omap_insert(&l->readers, &r->node);
    return r;
}

/* --- limiting the size of a user's lock records --- */

static uint64_t stored_bytes(struct store *s, struct bytes key)
{
    struct kv_item item;
    return store_peek(s, key, &item)
               ? key.size + item.value_size + KV_READER_OVERHEAD
               : 0;
}

static uint64_t count_records(const struct reader *r, struct store *s)
{
    struct store_results *results = store_results_new();
    uint64_t bytes = 0;
    for (size_t i = 0; i < r->leases_count; i++) {
        const struct bytes *keys = NULL;
        size_t count = 0;
        store_results_clear(results);
        if (store_lease_keys(s, r->leases[i].id, results, &keys, &count,
                             NULL) != ST_OK) {
            /* Skip the damaged record. The error is reported when the request
             * is applied. */
            continue;
        }
        for (size_t j = 0;
             j < count && bytes <= KV_READER_HELD_BYTES && kv_is_lock(keys[j]);
             j++) {
            bytes += stored_bytes(s, keys[j]);
        }
    }
    store_results_free(results);
    return bytes;
}

/* The cost of the lock records that a transaction puts, in either branch. */
struct bill {
    struct reader *reader;
    struct store *store;
    int64_t now_ns;
    uint64_t written, growth;
    bool has_leases; /* false if a record's lease exceeds the user's limit */
};

static void add_ops(struct bill *b, const struct kv_op *ops, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const struct kv_put *put = &ops[i].put;
        if (ops[i].type == KV_OP_TXN) {
            add_ops(b, ops[i].txn->success, ops[i].txn->success_count);
            add_ops(b, ops[i].txn->failure, ops[i].txn->failure_count);
        } else if (ops[i].type == KV_OP_PUT && kv_is_lock(put->key)) {
            const uint64_t old = stored_bytes(b->store, put->key);
            const uint64_t new =
                put->key.size + put->value.size + KV_READER_OVERHEAD;
            b->written += new;
            b->growth += new > old ? new - old : 0;
            b->has_leases = b->has_leases && use_lease(b->reader, b->store,
                                                       put->lease, b->now_ns);
        }
    }
}

/* Returns true if the transaction only releases a file lock. Such a transaction
 * is exempt from a read-only user's limits, because it only undoes the put that
 * took the lock, and must not be delayed. */
static bool is_unlock(struct store *s, const struct kv_txn_spec *t,
                      uint64_t entry_bytes)
{
    return entry_bytes <= UNLOCK_BYTES_MAX && t->success_count == 1 &&
           t->failure_count == 0 && t->success[0].type == KV_OP_DELETE_RANGE &&
           kv_is_lock(t->success[0].delete_range.keys.key) &&
           stored_bytes(s, t->success[0].delete_range.keys.key) > 0;
}

enum status reader_limits_txn(struct reader_limits *l, struct store *s,
                              const struct kv_txn *txn, uint64_t entry_bytes,
                              int64_t now_ns)
{
    const struct kv_op all = {.type = KV_OP_TXN, .txn = &txn->spec};
    if (store_trust(s, txn->call.caller) != STORE_TRUST_READER ||
        is_unlock(s, &txn->spec, entry_bytes)) {
        return ST_OK;
    }
    struct reader *r = reader_of(l, s, txn->call.caller->user, now_ns);
    if (is_too_fast(r, entry_bytes, now_ns)) {
        return ST_TOO_MANY;
    }
    struct bill b = {
        .reader = r, .store = s, .now_ns = now_ns, .has_leases = true};
    add_ops(&b, &all, 1);
    if (b.growth > 0 && r->held + b.growth > KV_READER_HELD_BYTES) {
        (void)count_leases(r, s, now_ns);
        r->held = count_records(r, s);
        charge(r, RECOUNT_BYTES, now_ns);
    }
    if (!b.has_leases ||
        (b.growth > 0 && r->held + b.growth > KV_READER_HELD_BYTES)) {
        charge(r, KV_READER_OVERHEAD, now_ns);
        return ST_LOCK_LIMIT;
    }
    r->held += b.growth;
    const uint64_t least =
        entry_bytes > KV_READER_OVERHEAD ? entry_bytes : KV_READER_OVERHEAD;
    charge(r, b.written > least ? b.written : least, now_ns);
    return ST_OK;
}

enum status reader_limits_grant(struct reader_limits *l, struct store *s,
                                const struct kv_caller *caller, int64_t id,
                                int64_t now_ns)
{
    if (store_trust(s, caller) != STORE_TRUST_READER) {
        return ST_OK;
    }
    struct reader *r = reader_of(l, s, caller->user, now_ns);
    if (is_too_fast(r, KV_READER_OVERHEAD, now_ns)) {
        return ST_TOO_MANY;
    }
    charge(r, KV_READER_OVERHEAD, now_ns);
    return use_lease(r, s, id, now_ns) ? ST_OK : ST_LOCK_LIMIT;
}

enum status reader_limits_renew(struct reader_limits *l, struct store *s,
                                const struct kv_caller *caller, int64_t id,
                                int64_t now_ns)
{
    struct store_lease lease;
    bool found = false;
    if (store_trust(s, caller) != STORE_TRUST_READER ||
        store_lease(s, id, &found, &lease, NULL) != ST_OK || !found) {
        return ST_OK;
    }
    struct reader *r = reader_of(l, s, caller->user, now_ns);
    const size_t known = r->leases_count;
    if (!use_lease(r, s, id, now_ns)) {
        return ST_LOCK_LIMIT;
    }
    if (r->leases_count != known) {
        /* This member has not seen the lease before, so lock records that it
         * has not counted may be attached to it. Assume that the user is at the
         * limit, which forces a recount of the user's records. */
        r->held = KV_READER_HELD_BYTES;
    }
    return ST_OK;
}

enum status reader_limits_tenant_grant(struct reader_limits *l, struct store *s,
                                       const struct kv_lease *grant,
                                       int64_t now_ns)
{
    const uint64_t quota = store_tenant_quota(s, grant->call.caller);
    if (quota == 0) {
        return ST_OK;
    }
    struct store_stats stats;
    store_stats(s, &stats);
    uint64_t max = KV_READER_LEASES_MAX + quota / TENANT_LEASE_BYTES;
    if (stats.quota_bytes > 0 && max > stats.quota_bytes / STORE_LEASE_BYTES) {
        max = stats.quota_bytes / STORE_LEASE_BYTES;
    }
    struct reader *r = reader_of(l, s, grant->call.caller->user, now_ns);
    uint64_t *owned = &r->owned[grant->for_locks];
    if (*owned == 0 || (*owned >= max && now_ns >= r->recount_ns)) {
        const enum status st = store_tenant_leases(s, grant->call.caller->user,
                                                   grant->for_locks, owned);
        if (st != ST_OK) {
            return st;
        }
        r->recount_ns =
            now_ns + COUNT_PAUSE_NS * (int64_t)(store_leases_total(s) + 1);
    }
    if (*owned >= max) {
        return ST_QUOTA;
    }
    ++*owned;
    return ST_OK;
}
