/* A model of remote mounts that take range leases (lib/kv/range_lease.h) at any
 * member. Their clocks are the slowest that leases allow, and their messages
 * take no time, so they rely on each lease for as long as any mount could.
 *
 * A run fails if any member applies a change to a range during its lease. */

#include <stdlib.h>

#include "lib/base/hmap.h"
#include "lib/base/must.h"
#include "tests/sim/internal.h"

#define READERS  3
#define SLOW_PPM 45000 /* as the slowest lease clock in member.c */
/* A drifting clock in the simulator moves in steps. */
#define MARGIN_NS (MS / 10)

static const struct {
    const char *directory;
    enum kv_range_scope scope;
} ranges[] = {{"/lock/", KV_RANGE_TREE},    {"/", KV_RANGE_ENTRIES},
              {"/dir/", KV_RANGE_ENTRIES},  {"/dir/", KV_RANGE_TREE},
              {"/dir/k-a/", KV_RANGE_TREE}, {"/dir/k-b/", KV_RANGE_TREE},
              {"/tree/", KV_RANGE_ENTRIES}, {"/tree/", KV_RANGE_TREE}};

struct range_reader {
    struct sim *sim;
    struct kv_range read;
    size_t range;
    int64_t sent_ns;
    struct event next;
};

/* Runs a member when its held writes are due, as the host's timer does. */
struct alarm {
    struct event event;
    struct member *member;
};

struct range_readers {
    struct prng prng; /* separate from the simulator's */
    int64_t lease_ns, quiet_ns;
    struct range_reader readers[READERS];
    struct alarm alarms[MEMBERS_MAX];
    int64_t until_ns[count_of(ranges)]; /* in true time */
    int64_t changed[count_of(ranges)];  /* the newest applied revision */
};

/* --- the check --- */

/* This judges by what an entry did, not by what it might have done. */
static bool changes(const struct kv_event *e, size_t range)
{
    const struct bytes key = e->item.key;
    const struct bytes directory = bytes_of(ranges[range].directory);
    const bool is_tree = ranges[range].scope == KV_RANGE_TREE;
    const bool is_marker = key.data[key.size - 1] == '/';
    const bool is_below = bytes_starts_with(key, directory);
    const struct bytes longer = is_below ? key : directory;
    uint32_t levels = 0; /* the slashes between the key and the directory */
    for (size_t i = is_below ? directory.size : key.size; i < longer.size;
         i++) {
        levels += longer.data[i] == '/';
    }
    if (is_below) {
        return is_tree || e->groups_changed >= levels ||
               (is_marker && levels == 1);
    }
    return is_tree && bytes_starts_with(directory, key) && levels == 1 &&
           (is_marker || key.size + 1 == directory.size);
}

static void fail(struct sim *s, size_t range)
{
    sim_fail(s,
             "a remote mount is stale: revision %lld changed %s during its "
             "range lease",
             (long long)s->range_readers->changed[range],
             ranges[range].directory);
}

void range_readers_check(struct sim *s, const struct kv_event *e)
{
    struct range_readers *all = s->range_readers;
    for (size_t i = 0; all != NULL && i < count_of(ranges); i++) {
        if (e->item.mod_revision > all->changed[i] && changes(e, i)) {
            all->changed[i] = e->item.mod_revision;
            if (s->now_ns < all->until_ns[i]) {
                fail(s, i);
            }
        }
    }
}

/* --- the readers --- */

static void request(struct sim *s, struct event *e);

static void pause_reader(struct range_reader *r)
{
    struct sim *s = r->sim;
    struct range_readers *all = s->range_readers;
    if (s->options.squalls ? !s->healed : !s->healed_for_good) {
        sim_at(s, &r->next,
               s->now_ns + 1 + (int64_t)prng_below(&all->prng, 80 * MS),
               request);
    }
}

static void responded(struct kv_call *call)
{
    struct range_reader *r = container_of(call, struct range_reader, read.call);
    struct sim *s = r->sim;
    struct range_readers *all = s->range_readers;
    const int64_t until_ns =
        r->sent_ns - MARGIN_NS +
        r->read.lease.granted_ns * 1000000 / (1000000 - SLOW_PPM);
    if (call->status == ST_OK && s->now_ns < until_ns) {
        s->report->range_leases++;
        if (call->header.revision < all->changed[r->range]) {
            fail(s, r->range);
        }
        if (until_ns > all->until_ns[r->range]) {
            all->until_ns[r->range] = until_ns;
        }
    }
    pause_reader(r);
}

static void request(struct sim *s, struct event *e)
{
    struct range_reader *r = container_of(e, struct range_reader, next);
    struct range_readers *all = s->range_readers;
    struct member *m = sim_pick(s, &all->prng);
    if (!m->up || m->paused || m->broken) {
        pause_reader(r);
        return;
    }
    /* One reader stays with the locks, whose keys expire. Squalls have none. */
    r->range = r == all->readers && !s->options.squalls
                   ? 0
                   : prng_below(&all->prng, count_of(ranges));
    r->sent_ns = s->now_ns;
    r->read = (struct kv_range){
        .call = {.done = responded, .timeout_ms = 200},
        .spec = {.keys = {.key = bytes_of("/")}, .count_only = true},
        .lease = {.directory = bytes_of(ranges[r->range].directory),
                  .scope = ranges[r->range].scope,
                  .wanted_ns =
                      1 + (int64_t)prng_below(&all->prng,
                                              3 * (uint64_t)all->lease_ns)}};
    kv_range(replica_kv(m->replica), &r->read);
    member_turn(m);
}

/* --- members --- */

static void ring(struct sim *s, struct event *e)
{
    (void)s;
    member_turn(container_of(e, struct alarm, event)->member);
}

void range_readers_set_alarm(struct member *m)
{
    struct sim *s = m->sim;
    if (s->range_readers == NULL || !m->up) {
        return;
    }
    struct alarm *a = &s->range_readers->alarms[member_number(m) - 1];
    const int64_t left_ns =
        replica_next_deadline(m->replica) - member_now_ns(m);
    if (left_ns > 0 && left_ns < TICK_NS) {
        a->member = m;
        sim_at(s, &a->event, s->now_ns + left_ns * 9 / 10 + MARGIN_NS, ring);
    }
}

void range_readers_set_options(const struct sim *s, struct replica_options *to)
{
    if (s->range_readers != NULL) {
        to->range_lease_ns = s->range_readers->lease_ns;
        to->range_quiet_ns = s->range_readers->quiet_ns;
    }
}

/* --- a run --- */

/* Half of the runs with read leases have readers. Some squalls have longer
 * leases than the product, so that more of them outlast their leader. The quiet
 * time is short, because the clients write all the time. */
void range_readers_init(struct sim *s)
{
    struct prng prng;
    prng_init(&prng, hash_u64(s->options.seed ^ 0x72616e67));
    if (!s->options.read_leases || s->options.basic_faults ||
        prng_chance(&prng, 1, 2)) {
        return;
    }
    struct range_readers *all = xcalloc(1, sizeof *all);
    all->lease_ns = s->options.squalls && prng_chance(&prng, 1, 2)
                        ? 2000 * MS
                        : KV_RANGE_LEASE_NS;
    all->quiet_ns = prng_chance(&prng, 1, 2) ? 0 : 10 * MS;
    all->prng = prng;
    s->range_readers = all;
    for (size_t i = 0; i < READERS; i++) {
        all->readers[i].sim = s;
        pause_reader(&all->readers[i]);
    }
}

void range_readers_fini(struct sim *s)
{
    struct range_readers *all = s->range_readers;
    for (size_t i = 0; all != NULL && i < READERS; i++) {
        heap_remove(&s->events, &all->readers[i].next.at);
    }
    for (size_t i = 0; all != NULL && i < MEMBERS_MAX; i++) {
        heap_remove(&s->events, &all->alarms[i].event.at);
    }
    free(all);
}
