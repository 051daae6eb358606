/* A model of the kernel's cache on each member (struct kv_cache). It takes
 * leases, is slow to release them, and outlives the member's process.
 *
 * The check needs no reader: a cached entry is stale as soon as any member has
 * applied a change that the entry does not show. */

#include <stdlib.h>

#include "lib/base/hmap.h"
#include "lib/base/must.h"
#include "tests/sim/internal.h"

/* The cache has one fact per key, and one more: that no key was removed from
 * the directory. */
#define DIRECTORY KEYS
#define FACTS     (KEYS + 1)
/* A drifting clock in the simulator moves in steps, some of them backwards. */
#define MARGIN_NS (MS / 10)

struct entry {
    int64_t until_ns; /* on the member's clock; 0: none */
    bool is_revoked;  /* it is dropped when the revocation ends */
};

struct cache {
    struct member *member;
    struct kv_cache kv;
    struct entry entries[FACTS];
    int64_t orphans_ns[FACTS]; /* the lease ends that earlier processes left */
    struct event revoked;
    bool is_revoking;
    int64_t recorded_ns; /* models node/cache_record.h */
    uint64_t recorded_index;
    bool is_writing;
    int64_t writing_ns;
    uint64_t writing_index;
};

struct caches {
    struct prng prng; /* separate from the simulator's */
    struct event next;
    bool are_slow;
    int64_t changed[FACTS]; /* the newest revision that any member applied */
    struct cache of[MEMBERS_MAX];
};

static struct cache *cache_of(const struct member *m)
{
    return &m->sim->caches->of[member_number(m) - 1];
}

static bool is_valid(const struct cache *c, int64_t until_ns)
{
    return member_now_ns(c->member) < until_ns - MARGIN_NS;
}

/* --- the check --- */

static void change_fact(struct sim *s, uint32_t fact, int64_t revision)
{
    s->caches->changed[fact] = revision;
    for (uint32_t i = 0; i < s->members_count; i++) {
        const struct cache *c = &s->caches->of[i];
        const bool is_orphan = is_valid(c, c->orphans_ns[fact]);
        if (is_orphan || is_valid(c, c->entries[fact].until_ns)) {
            sim_fail(s,
                     "member %u has a stale cache entry%s: key %u was changed "
                     "by revision %lld",
                     i + 1, is_orphan ? " of an earlier process" : "", fact,
                     (long long)revision);
        }
    }
}

void caches_check(struct sim *s, const struct change *c)
{
    if (s->caches == NULL || c->key >= KEYS) {
        return;
    }
    change_fact(s, c->key, c->revision);
    if (c->value == 0) {
        change_fact(s, DIRECTORY, c->revision);
    }
}

/* --- revocations --- */

static void end_revocation(struct sim *s, struct event *e)
{
    struct cache *c = container_of(e, struct cache, revoked);
    if (c->member->paused) {
        sim_at(s, e, s->now_ns + 10 * MS, end_revocation);
        return;
    }
    for (uint32_t i = 0; i < FACTS; i++) {
        if (c->entries[i].is_revoked) {
            c->entries[i] = (struct entry){0};
        }
    }
    c->is_revoking = false;
    kv_cache_revoked(replica_kv(c->member->replica), &c->kv);
    member_turn(c->member);
}

static bool touches(const struct kv_change *change, uint32_t fact)
{
    const uint32_t first = fact == DIRECTORY ? 0 : fact;
    const uint32_t last = fact == DIRECTORY ? KEYS - 1 : fact;
    bool any = false;
    for (uint32_t key = first; key <= last; key++) {
        uint8_t name[8];
        key_name(key, name);
        any |= keys_contain(&change->keys, (struct bytes){name, sizeof name});
    }
    return any && (fact != DIRECTORY || change->deletes);
}

static bool revoke(struct kv_cache *kv, const struct kv_change *change)
{
    struct cache *c = container_of(kv, struct cache, kv);
    struct sim *s = c->member->sim;
    struct caches *all = s->caches;
    bool any = false;
    for (uint32_t i = 0; i < FACTS; i++) {
        struct entry *e = &c->entries[i];
        if (!e->is_revoked && is_valid(c, e->until_ns) &&
            (change == NULL || touches(change, i))) {
            e->is_revoked = any = true;
        }
    }
    if (any && !c->is_revoking) {
        const bool is_slow =
            all->are_slow && !s->healed && prng_chance(&all->prng, 1, 16);
        const uint64_t most_ns = (is_slow ? 400 : 4) * MS;
        c->is_revoking = true;
        sim_count(s, SIM_FAULT_CACHE_REVOKED);
        sim_at(s, &c->revoked,
               s->now_ns + (int64_t)prng_below(&all->prng, most_ns),
               end_revocation);
    }
    return !any;
}

/* --- leases --- */

static void take_lease(struct sim *s, struct member *m, uint32_t fact)
{
    struct cache *c = cache_of(m);
    uint8_t name[8];
    struct kv_change unless = {.keys = {bytes_of("/dir/"), bytes_of("/dir0")},
                               .deletes = true};
    if (fact != DIRECTORY) {
        key_name(fact, name);
        unless.keys = (struct kv_keys){.key = {name, sizeof name}};
        unless.puts = true;
    }
    const int64_t until_ns =
        kv_cache_until(replica_kv(m->replica), &c->kv, &unless);
    if (!is_valid(c, until_ns)) {
        return;
    }
    if (store_revision(m->store) < s->caches->changed[fact]) {
        sim_fail(s, "member %u may cache key %u without revision %lld",
                 member_number(m), fact, (long long)s->caches->changed[fact]);
    }
    if (until_ns > c->entries[fact].until_ns) {
        c->entries[fact].until_ns = until_ns;
    }
    s->report->cache_leases++;
    s->report->leader_cache_leases += replica_leads(m->replica);
}

static void act(struct sim *s, struct event *e)
{
    struct prng *prng = &s->caches->prng;
    if (s->healed_for_good) {
        return;
    }
    struct member *m = sim_pick(s, prng);
    if (m->up && !m->paused && !m->broken && !sites_keep_idle(m)) {
        for (int i = 0; i < 3; i++) {
            take_lease(s, m, (uint32_t)prng_below(prng, FACTS));
        }
    }
    sim_at(s, e,
           s->now_ns + (int64_t)prng_below(prng, (s->healed ? 200 : 20) * MS),
           act);
}

/* --- a member's start and stop --- */

/* Like the host's write, this one is asynchronous: it completes at the next
 * call. */
static int64_t record(void *member, int64_t until_ns, uint64_t index)
{
    const struct member *m = member;
    struct cache *c = cache_of(m);
    if (!m->disk_full && c->is_writing) {
        c->recorded_ns = c->writing_ns;
        c->recorded_index = c->writing_index;
    }
    c->is_writing = true;
    c->writing_ns = until_ns;
    c->writing_index = index;
    return c->recorded_ns < until_ns ? c->recorded_ns : until_ns;
}

void cache_set_options(const struct member *m, struct replica_options *to)
{
    if (m->sim->caches != NULL) {
        to->record_caches = record;
        to->cached_until_ns = cache_of(m)->recorded_ns;
        to->cached_index = cache_of(m)->recorded_index;
    }
}

void cache_abandon(struct member *m)
{
    if (m->sim->caches == NULL) {
        return;
    }
    struct cache *c = cache_of(m);
    bool any = false;
    for (uint32_t i = 0; i < FACTS; i++) {
        if (is_valid(c, c->entries[i].until_ns)) {
            c->orphans_ns[i] = c->entries[i].until_ns;
            any = true;
        }
        c->entries[i] = (struct entry){0};
    }
    if (any) {
        sim_count(m->sim, SIM_FAULT_CACHE_ORPHANED);
    }
    heap_remove(&m->sim->events, &c->revoked.at);
    c->is_revoking = c->is_writing = false;
}

void cache_close(struct member *m)
{
    if (m->sim->caches == NULL) {
        return;
    }
    struct cache *c = cache_of(m);
    const bool is_empty = prng_chance(&m->sim->caches->prng, 1, 2);
    if (is_empty) {
        memset(c->entries, 0, sizeof c->entries);
    }
    cache_abandon(m);
    kv_cache_close(replica_kv(m->replica), &c->kv, is_empty);
}

void cache_start(struct member *m)
{
    if (m->sim->caches != NULL) {
        cache_of(m)->kv = (struct kv_cache){.revoke = revoke};
    }
}

/* --- a run --- */

void caches_init(struct sim *s)
{
    /* A restart outwaits a cache's leases, which hides a shorter wait. */
    const bool lacks_mount = s->options.squalls && s->options.members == 1 &&
                             hash_u64(s->options.seed) % 2 == 0;
    if (!s->options.read_leases || s->options.basic_faults || lacks_mount) {
        return;
    }
    s->caches = xcalloc(1, sizeof *s->caches);
    prng_init(&s->caches->prng, hash_u64(s->options.seed ^ 0x63616368));
    s->caches->are_slow = prng_chance(&s->caches->prng, 1, 2);
    for (uint32_t i = 0; i < MEMBERS_MAX; i++) {
        s->members[i].sim = s;
        s->caches->of[i].member = &s->members[i];
    }
    sim_at(s, &s->caches->next, 0, act);
}

void caches_fini(struct sim *s)
{
    if (s->caches != NULL) {
        heap_remove(&s->events, &s->caches->next.at);
        free(s->caches);
    }
}
