/* kv_ops.lease: what is asked here.
 *
 *   grant, revoke    writes: through the log, as transactions are
 *   keepalive, TTL   questions to the leader, wherever it is
 *   list             a read of the local state, behind a read index
 */

#include <stdlib.h>

#include "lib/base/log.h"
#include "lib/base/must.h"
#include "lib/kv/locks.h"
#include "node/replica/replica_internal.h"
#include "store/auth.h"

#define NS_PER_S INT64_C(1000000000)

void leases_init(struct replica *r)
{
    struct leases *t = &r->leases;
    *t = (struct leases){.budget = LEASE_REVOKES_TICK};
    prng_init(&t->prng, hash_u64(r->options.seed ^ UINT64_C(0x6c65617365)));
    list_init(&t->fresh);
    list_init(&t->touched);
    list_init(&t->refreshing);
    list_init(&t->asked);
    list_init(&t->confirming);
    list_init(&t->waiting);
}

void leases_fini(struct replica *r)
{
    struct leases *t = &r->leases;
    lease_drop_table(r);
    hmap_fini(&t->by_id);
    free(t->ids);
}

static struct kv_lease *lease_of(const struct pending *p)
{
    must(p->kind == PENDING_LEASE);
    return container_of(p->call, struct kv_lease, call);
}

/* A cluster's clients may renew a lease as late as it takes to elect a leader
 * and some: etcd's least TTL is one and a half election timeouts. */
static int64_t ttl_min_s(const struct replica *r)
{
    const int64_t ns =
        (3 * (int64_t)r->options.election_ticks / 2) * r->options.tick_ns;
    const int64_t s = (ns + NS_PER_S - 1) / NS_PER_S;
    return s > 1 ? s : 1;
}

/* --- submission --- */

static void ask(struct replica *r, struct kv_lease *lease)
{
    enum status st = replica_may_serve(r);
    if (st == ST_OK) {
        st = replica_allows_lease(r, lease);
    }
    if (st == ST_OK && lease->op == KV_LEASE_KEEPALIVE) {
        st =
            reader_limits_renew(&r->reader_limits, r->store, lease->call.caller,
                                lease->id, r->clock.now_ns);
    }
    struct pending *p =
        replica_submit(r, &lease->call, PENDING_LEASE, false, st);
    if (p->place == PENDING_FINISHED) {
        return;
    }
    p->question.op = lease->op;
    p->question.id = lease->id;
    question_ask(r, p);
}

static enum status may_write(struct replica *r, const struct kv_lease *lease)
{
    if (lease->op == KV_LEASE_GRANT && lease->ttl_s > KV_LEASE_TTL_MAX) {
        return ST_LEASE_TTL_TOO_LARGE;
    }
    const enum status st = replica_may_serve(r);
    return st == ST_OK ? replica_has_leader(r) : st;
}

void lease_submit(struct kv *kv, struct kv_lease *lease)
{
    struct replica *r = container_of(kv, struct replica, kv);
    lease->result = (struct kv_lease_result){0};
    switch (lease->op) {
    case KV_LEASE_GRANT:
    case KV_LEASE_REVOKE:
        (void)replica_submit(r, &lease->call, PENDING_LEASE, true,
                             may_write(r, lease));
        return;
    case KV_LEASE_KEEPALIVE:
    case KV_LEASE_TTL:
    case KV_LEASE_LIST:
        if (lease->op == KV_LEASE_LIST || lease->serializable) {
            (void)replica_submit(r, &lease->call, PENDING_LEASE, false,
                                 replica_may_serve(r));
        } else {
            ask(r, lease);
        }
        return;
    }
    (void)replica_submit(r, &lease->call, PENDING_LEASE, false, ST_INVALID);
}

/* --- writes --- */

/* A positive id that is not in use as far as is known here; apply decides. */
static enum status choose_id(struct replica *r, int64_t *ret)
{
    struct store_lease stored;
    struct fault fault;
    bool found = true;
    while (found) {
        *ret = (int64_t)(prng_next(&r->leases.prng) >> 1);
        if (*ret != 0) {
            const enum status st =
                store_lease(r->store, *ret, &found, &stored, &fault);
            if (st != ST_OK) {
                log_error("cannot look up a lease: %s", fault.text);
                return st;
            }
        }
    }
    return ST_OK;
}

static enum status encode_grant(struct replica *r,
                                const struct store_stamp *stamp,
                                const struct kv_lease *lease)
{
    const int64_t least_s = lease->for_locks && ttl_min_s(r) < KV_LOCK_SESSION_S
                                ? KV_LOCK_SESSION_S
                                : ttl_min_s(r);
    const int64_t ttl_s =
        lease->ttl_s > READER_TTL_MAX_S &&
                store_trust(r->store, lease->call.caller) == STORE_TRUST_READER
            ? READER_TTL_MAX_S
            : lease->ttl_s;
    int64_t id = lease->id;
    enum status st = r->disk_full && store_is_full(r->store) ? ST_NO_SPACE
                     : lease->call.essential                 ? ST_OK
                     : replica_fits_disks(r, STORE_LEASE_ROOM)
                         ? store_check_room_for_lease(r->store)
                         : ST_NO_SPACE;
    if (st == ST_OK && id == 0) {
        st = choose_id(r, &id);
    }
    if (st == ST_OK) {
        st = reader_limits_grant(&r->reader_limits, r->store,
                                 lease->call.caller, id, r->clock.now_ns);
    }
    if (st == ST_OK) {
        st = reader_limits_tenant_grant(&r->reader_limits, r->store, lease,
                                        r->clock.now_ns);
    }
    if (st == ST_OK) {
        store_encode_lease_grant(stamp, id, ttl_s > least_s ? ttl_s : least_s,
                                 &r->command);
    }
    if (st == ST_OK && lease->for_locks) {
        store_encode_for_locks(stamp, &r->command);
    }
    return st;
}

enum status lease_encode(struct replica *r, const struct store_stamp *stamp,
                         struct pending *p)
{
    const struct kv_lease *lease = lease_of(p);
    if (lease->op == KV_LEASE_GRANT) {
        const enum status st = encode_grant(r, stamp, lease);
        if (st == ST_NO_SPACE) {
            replica_no_room(r, STORE_LEASE_ROOM);
        }
        return st;
    }
    must(lease->op == KV_LEASE_REVOKE);
    store_encode_lease_revoke(stamp, lease->id, 0, &r->command);
    replica_encode_author(r, stamp, p->call);
    return ST_OK;
}

void lease_written(struct pending *p, const struct store_outcome *outcome)
{
    lease_of(p)->result =
        (struct kv_lease_result){.id = outcome->lease_id,
                                 .ttl_s = outcome->lease_ttl_s,
                                 .granted_ttl_s = outcome->lease_ttl_s};
}

/* --- questions --- */

void lease_complete(struct replica *r, struct question *q)
{
    struct pending *p = question_call(q);
    struct kv_lease *lease = lease_of(p);
    lease->result = (struct kv_lease_result){
        .id = lease->id, .ttl_s = q->ttl_s, .granted_ttl_s = q->granted_ttl_s};
    const bool with_keys = lease->op == KV_LEASE_TTL && lease->with_keys;
    if (with_keys && q->granted_ttl_s > 0) {
        /* There may be many, so they are read in turn with the other reads. */
        p->confirmed = true;
        pending_set_fetched(&r->pending, p);
        r->submitted = true;
        return;
    }
    p->call->header = replica_header(r);
    pending_done(&r->pending, p,
                 with_keys ? replica_allows_lease(r, lease) : ST_OK);
}

/* --- lists --- */

struct listed {
    int64_t ends; /* in the order in which they end */
    int64_t id;
};

static int by_end(const void *a, const void *b)
{
    const struct listed *x = a;
    const struct listed *y = b;
    if (x->ends != y->ends) {
        return x->ends < y->ends ? -1 : 1;
    }
    return x->id < y->id ? -1 : x->id > y->id;
}

/* The leader's own knowledge; elsewhere what the log says, which may be older
 * by a checkpoint. */
static int64_t end_of(const struct replica *r, const struct store_lease *s)
{
    const struct lease *l = lease_known(r, s->id);
    if (l != NULL) {
        return l->revoking ? 0 : l->deadline.at;
    }
    const int64_t left_ms =
        s->deadline_ms == 0 ? s->ttl_s * 1000
                            : s->deadline_ms - store_lease_clock_ms(r->store);
    return left_ms <= 0
               ? 0
               : lease_add_ns(lease_now(r), left_ms > INT64_MAX / 1000000
                                                ? INT64_MAX
                                                : left_ms * 1000000);
}

/* Who is told of a lease is told of its keys' being there. */
static enum status may_list(const struct replica *r,
                            const struct kv_caller *caller,
                            const struct listed *list, size_t count)
{
    enum status st = ST_OK;
    for (size_t i = 0; i < count && st == ST_OK; i++) {
        st = store_allows_lease(r->store, caller, AUTH_READ, list[i].id);
    }
    return st;
}

static enum status gather(struct replica *r, struct listed **ret,
                          size_t *ret_count, struct fault *reterr)
{
    struct store_lease slice[256];
    size_t count = 0, got = count_of(slice);
    int64_t from = 0;
    struct listed *list =
        xmalloc((store_leases_count(r->store) + 1) * sizeof *list);
    while (got == count_of(slice)) {
        const enum status st =
            store_leases(r->store, from, slice, count_of(slice), &got, reterr);
        if (st != ST_OK) {
            free(list);
            return st;
        }
        for (size_t i = 0; i < got; i++) {
            must(count < store_leases_count(r->store));
            list[count++] = (struct listed){end_of(r, &slice[i]), slice[i].id};
        }
        if (got > 0) {
            from = (int64_t)((uint64_t)slice[got - 1].id + 1);
            got = from == 0 ? 0 : got;
        }
    }
    *ret = list;
    *ret_count = count;
    return ST_OK;
}

static enum status list_keys(struct replica *r, struct kv_lease *lease,
                             struct fault *reterr)
{
    struct store_lease stored = {.id = 0};
    bool found;
    const enum status st =
        store_lease(r->store, lease->id, &found, &stored, reterr);
    lease->result.for_locks = stored.for_locks;
    return st != ST_OK ? st
                       : store_lease_keys(r->store, lease->id, r->results,
                                          &lease->result.keys,
                                          &lease->result.keys_count, reterr);
}

enum status lease_list(struct replica *r, struct pending *p,
                       struct fault *reterr)
{
    struct leases *t = &r->leases;
    struct kv_lease *lease = lease_of(p);
    struct listed *list;
    size_t count;
    if (lease->op == KV_LEASE_TTL) {
        return list_keys(r, lease, reterr);
    }
    enum status st = gather(r, &list, &count, reterr);
    if (st != ST_OK) {
        return st;
    }
    st = may_list(r, p->call->caller, list, count);
    if (st != ST_OK) {
        free(list);
        return st;
    }
    if (count > 1) {
        qsort(list, count, sizeof *list, by_end);
    }
    if (count > t->ids_capacity) {
        t->ids_capacity = count;
        t->ids = xrealloc(t->ids, count * sizeof *t->ids);
    }
    for (size_t i = 0; i < count; i++) {
        t->ids[i] = list[i].id;
    }
    free(list);
    lease->result = (struct kv_lease_result){.ids = t->ids, .ids_count = count};
    return ST_OK;
}
