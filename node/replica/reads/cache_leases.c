#include "node/replica/reads/cache_leases.h"

#include "lib/base/must.h"
#include "node/replica/replica_internal.h"
#include "store/footprint.h"

/* With more unapplied entries than this, a cache lease is refused without
 * examining the entries. */
#define PENDING_MAX       128
#define PENDING_BYTES_MAX (UINT64_C(1) << 20)
/* A cache that has had no lease for this long is emptied completely, so that it
 * need not be tracked any more. */
#define IDLE_NS (1000 * INT64_C(1000000))

static int64_t now(const struct replica *r)
{
    return r->options.now_ns(r->options.host);
}

static bool is_waiting(const struct cache_leases *c)
{
    return c->revoking > 0 || c->orphaned_ns != 0;
}

void replica_hold_commits_from(struct replica *r, uint64_t index)
{
    if (r->caches.held_from == 0 || index < r->caches.held_from) {
        r->caches.held_from = index;
        raft_limit_commit(r->raft, index - 1);
    }
}

void replica_outwait(struct replica *r, int64_t until_ns)
{
    if (until_ns > r->caches.orphaned_ns && until_ns > now(r)) {
        r->caches.orphaned_ns = until_ns;
    }
}

bool replica_footprint(const struct replica *r, const struct raft_entry *e,
                       void (*each)(void *arg, const struct kv_change *change),
                       void *arg)
{
    const struct bytes command = payload_bytes(e->payload);
    return e->type == RAFT_ENTRY_NORMAL &&
           (membership_is_command(command) ||
            store_footprint(r->store, command, each, arg));
}

bool replica_unapplied_entries(const struct replica *r,
                               struct raft_entries *ret)
{
    const uint64_t applied = store_applied_index(r->store);
    const uint64_t count = raft_last_index(r->raft) - applied;
    if (count == 0 || count > PENDING_MAX) {
        return count == 0;
    }
    return raft_entries_after(r->raft, applied, PENDING_BYTES_MAX, ret) ==
               ST_OK &&
           ret->count == count;
}

/* --- saving the leases' end time for a restart (node/cache_record.h) --- */

/* Asks the replica's owner to record until_ns as the end of the cache leases.
 * The write is asynchronous; returns the end time that is already recorded. */
static int64_t record(struct replica *r, int64_t until_ns)
{
    r->caches.recorded_ns = until_ns;
    r->caches.recorded_index = store_applied_index(r->store);
    return r->options.record_caches(r->options.host, until_ns,
                                    r->caches.recorded_index);
}

void replica_begin_caches(struct replica *r)
{
    const uint64_t committed = raft_commit(r->raft);
    const uint64_t cleared = r->options.cached_index > committed
                                 ? r->options.cached_index
                                 : committed;
    if (r->options.cached_until_ns <= now(r)) {
        return;
    }
    r->caches.orphaned_ns = r->options.cached_until_ns;
    if (cleared < raft_last_index(r->raft)) {
        replica_hold_commits_from(r, cleared + 1);
    }
}

/* --- granting cache leases --- */

struct conflict {
    const struct kv_change *unless;
    bool found;
};

static void find_conflict(void *arg, const struct kv_change *change)
{
    struct conflict *c = arg;
    c->found |= ((change->puts && c->unless->puts) ||
                 (change->deletes && c->unless->deletes)) &&
                keys_overlap(&change->keys, &c->unless->keys);
}

/* Returns true if an unapplied entry may put or delete keys as `unless`
 * describes. No cache lease may then be granted. Caches are invalidated for an
 * entry only once, before this member acknowledges it, and that may have
 * happened already. */
static bool may_be_pending(const struct replica *r,
                           const struct kv_change *unless)
{
    struct conflict c = {.unless = unless};
    struct raft_entries entries = {0};
    bool is_known = replica_unapplied_entries(r, &entries);
    for (size_t i = 0; i < entries.count && is_known; i++) {
        is_known = replica_footprint(r, &entries.list[i], find_conflict, &c);
    }
    raft_entries_fini(&entries);
    return !is_known || c.found;
}

static bool is_only_voter(const struct replica *r)
{
    struct raft_conf_state conf;
    raft_conf(r->raft, &conf);
    return replica_leads(r) && conf.voters_count == 1 &&
           conf.voters_outgoing_count == 0 &&
           conf.voters[0] == r->options.member_id;
}

/* Returns when a new cache lease would end, or 0 if none can be granted. Until
 * that time, no change that matches `unless` can commit without this member. An
 * end time is also saved in a file for crash recovery (node/cache_record.h).
 * The saved time advances in large steps, so that most leases need no write to
 * the file. */
static int64_t lease_end(struct replica *r, const struct kv_change *unless)
{
    const int64_t now_ns = now(r);
    const bool is_alone = is_only_voter(r);
    const int64_t left_ns =
        is_alone ? CACHE_LEASE_ALONE_NS : replica_read_lease_left_ns(r);
    const struct cache_leases *c = &r->caches;
    if (left_ns <= 0 || may_be_pending(r, unless)) {
        return 0;
    }
    const int64_t end_ns = now_ns + left_ns;
    const int64_t safe_ns =
        c->recorded_ns >= end_ns - left_ns / 8
            ? r->options.record_caches(r->options.host, c->recorded_ns,
                                       c->recorded_index)
            : record(r, end_ns);
    return safe_ns <= now_ns ? 0 : safe_ns < end_ns ? safe_ns : end_ns;
}

int64_t replica_cache_until(struct kv *kv, struct kv_cache *cache,
                            const struct kv_change *unless)
{
    struct replica *r = container_of(kv, struct replica, kv);
    struct cache_leases *c = &r->caches;
    if (r->options.record_caches == NULL || r->stopped || r->telling ||
        is_waiting(c) || c->term != raft_term(r->raft) ||
        store_is_applying(r->store) || replica_may_serve(r) != ST_OK) {
        return 0;
    }
    const int64_t until_ns = lease_end(r, unless);
    if (until_ns == 0) {
        return 0;
    }
    if (cache->until_ns == 0) {
        list_push(&c->caches, &cache->link);
    }
    cache->until_ns = until_ns > cache->until_ns ? until_ns : cache->until_ns;
    return until_ns;
}

/* --- revoking cache leases --- */

static void set_revoking(struct cache_leases *c, struct kv_cache *cache,
                         bool revoking)
{
    c->revoking = c->revoking - cache->revoking + revoking;
    cache->revoking = revoking;
}

static void forget(struct replica *r, struct kv_cache *cache)
{
    struct cache_leases *c = &r->caches;
    set_revoking(c, cache, false);
    list_remove(&cache->link);
    cache->until_ns = 0;
    cache->revoking_all = false;
    if (list_is_empty(&c->caches) && c->orphaned_ns == 0) {
        /* Record that no lease is left. If that fails, the next start merely
         * waits longer than it must. */
        (void)record(r, 0);
    }
}

static void revoke(struct replica *r, struct kv_cache *cache,
                   const struct kv_change *change)
{
    if (cache->revoking_all) {
        return;
    }
    if (!cache->revoke(cache, change)) {
        set_revoking(&r->caches, cache, true);
    }
    cache->revoking_all = change == NULL;
    if (cache->revoking_all && !cache->revoking) {
        forget(r, cache);
    }
}

static void revoke_everywhere(struct replica *r, const struct kv_change *change)
{
    list_each_safe (link, &r->caches.caches) {
        revoke(r, container_of(link, struct kv_cache, link), change);
    }
}

struct revocation {
    struct replica *replica;
    bool any;
};

static void revoke_change(void *arg, const struct kv_change *change)
{
    struct revocation *v = arg;
    v->any = true;
    revoke_everywhere(v->replica, change);
}

void replica_revoke_for(struct replica *r, const struct raft_message *save)
{
    struct cache_leases *c = &r->caches;
    if (c->term != raft_term(r->raft) || save->snapshot != NULL) {
        c->term = raft_term(r->raft);
        revoke_everywhere(r, NULL);
    }
    for (size_t i = 0; i < save->entries.count &&
                       (!list_is_empty(&c->caches) || c->orphaned_ns != 0);
         i++) {
        const struct raft_entry *e = &save->entries.list[i];
        struct revocation v = {.replica = r};
        if (!replica_footprint(r, e, revoke_change, &v)) {
            revoke_change(&v, NULL);
        }
        if (v.any && is_waiting(c)) {
            replica_hold_commits_from(r, e->index);
        }
    }
}

bool replica_empty_caches(struct replica *r)
{
    revoke_everywhere(r, NULL);
    return !is_waiting(&r->caches);
}

/* Delays an append response until this member's caches have been invalidated.
 * Of several delayed responses, only the one with the highest index is kept,
 * since it implies the others. A response with index 0 is never delayed: it
 * only reports the term to an earlier leader. */
bool replica_withholds(struct replica *r, struct raft_message *response)
{
    struct raft_message *ack = &r->caches.ack;
    if (!is_waiting(&r->caches) || response->reject || response->index == 0 ||
        response->type != RAFT_MSG_APPEND_RESPONSE) {
        return false;
    }
    if (response->term > ack->term ||
        (response->term == ack->term && response->index > ack->index)) {
        raft_message_take(ack, response);
    }
    return true;
}

static void want_turn(const struct replica *r)
{
    if (r->options.want_turn != NULL) {
        r->options.want_turn(r->options.host);
    }
}

void replica_cache_revoked(struct kv *kv, struct kv_cache *cache)
{
    struct replica *r = container_of(kv, struct replica, kv);
    set_revoking(&r->caches, cache, false);
    if (cache->revoking_all) {
        forget(r, cache);
    }
    r->submitted = true;
    want_turn(r);
}

void replica_cache_close(struct kv *kv, struct kv_cache *cache, bool is_empty)
{
    struct replica *r = container_of(kv, struct replica, kv);
    if (cache->until_ns == 0) {
        return;
    }
    if (!is_empty && cache->until_ns > r->caches.orphaned_ns) {
        r->caches.orphaned_ns = cache->until_ns;
    }
    cache->revoking_all = true;
    replica_cache_revoked(kv, cache);
}

void replica_turn_caches(struct replica *r)
{
    struct cache_leases *c = &r->caches;
    if (c->orphaned_ns != 0 && r->clock.now_ns >= c->orphaned_ns) {
        c->orphaned_ns = 0;
    }
    if (is_waiting(c)) {
        return;
    }
    if (c->held_from != 0) {
        c->held_from = 0;
        raft_limit_commit(r->raft, RAFT_NO_LIMIT);
    }
    if (c->ack.to != RAFT_NONE) {
        r->options.send(r->options.host, &c->ack);
        c->ack = (struct raft_message){0};
    }
    replica_resume_read_leases(r);
}

void replica_tick_caches(struct replica *r)
{
    struct cache_leases *c = &r->caches;
    if (list_is_empty(&c->caches)) {
        return;
    }
    const int64_t now_ns = now(r);
    if (c->recorded_ns > now_ns &&
        c->recorded_index < store_applied_index(r->store)) {
        /* Save the current applied index with the cache leases' end time. After
         * a crash, only entries after that index have to wait for the leases to
         * expire. */
        (void)record(r, c->recorded_ns);
    }
    list_each_safe (link, &c->caches) {
        struct kv_cache *cache = container_of(link, struct kv_cache, link);
        if (now_ns > cache->until_ns + IDLE_NS) {
            revoke(r, cache, NULL);
        }
    }
}
