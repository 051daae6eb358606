/* A model of remote mounts that take range leases (lib/kv/range_lease.h) at any
 * member. Their clocks are the slowest that leases allow, and their messages
 * take no time, so they rely on each lease for as long as any mount could.
 *
 * Some ask for long leases, as distant mounts do.
 * They also write, below /own/, under the holder IDs of their leases.
 *
 * A run fails if any member applies a change to a range during its lease,
 * unless the lease's holder made that change. */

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
              {"/tree/", KV_RANGE_ENTRIES}, {"/tree/", KV_RANGE_TREE},
              {"/dir/", KV_RANGE_NAME},     {"/tree/", KV_RANGE_NAME},
              {"/own/", KV_RANGE_TREE},     {"/own/a/", KV_RANGE_ENTRIES},
              {"/own/", KV_RANGE_ENTRIES},  {"/own/a/", KV_RANGE_NAME}};
/* The readers write to the last OWN_RANGES. Most writes in /own/a/ do not
 * affect the last PARENT_RANGES. */
#define OWN_RANGES    4
#define PARENT_RANGES 2

static const char *const own_keys[] = {"/own/a/1", "/own/a/2", "/own/a/1",
                                       "/own/a/2", "/own/a/",  "/own/f"};
/* For the check, each write first puts its holder plus one here. The value 0
 * would mean a deletion in the history. */
#define WRITER_KEY "/writers/last"

struct range_reader {
    struct sim *sim;
    struct kv_range read;
    size_t range;
    int64_t sent_ns;
    struct event next;

    uint64_t holder;
    struct kv_txn write;
    struct kv_op ops[2];
    uint8_t value[VALUE_SIZE_MAX];
    struct event next_write;
    bool is_writing;

    int64_t until_ns[count_of(ranges)]; /* in true time */
    /* The newest applied revision that `holder` did not make. */
    int64_t changed[count_of(ranges)];
};

/* Runs a member when its held writes are due, as the host's timer does. */
struct alarm {
    struct event event;
    struct member *member;
};

struct range_readers {
    struct prng prng; /* separate from the simulator's */
    int64_t lease_ns, quiet_ns;
    size_t ranges_count; /* this run leases only so many, from the end */
    struct range_reader readers[READERS];
    struct alarm alarms[MEMBERS_MAX];
    struct event restart;
    uint64_t holders;                  /* the last holder ID */
    int64_t changed[count_of(ranges)]; /* the newest applied revision */
    int64_t writer_revision;           /* the last one that put WRITER_KEY */
    uint64_t writer;
};

/* --- the check --- */

/* This judges by what an entry did, not by what it might have done. */
static bool changes(const struct kv_event *e, size_t range)
{
    const struct bytes key = e->item.key;
    const struct bytes directory = bytes_of(ranges[range].directory);
    const enum kv_range_scope scope = ranges[range].scope;
    const bool is_marker = key.data[key.size - 1] == '/';
    const bool is_below = bytes_starts_with(key, directory);
    const struct bytes longer = is_below ? key : directory;
    uint32_t levels = 0; /* the slashes between the key and the directory */
    for (size_t i = is_below ? directory.size : key.size; i < longer.size;
         i++) {
        levels += longer.data[i] == '/';
    }
    if (is_below && scope == KV_RANGE_NAME) {
        return e->groups_changed > levels || key.size == directory.size;
    }
    if (is_below) {
        return scope == KV_RANGE_TREE || e->groups_changed >= levels ||
               (is_marker && levels == 1);
    }
    return scope != KV_RANGE_ENTRIES && bytes_starts_with(directory, key) &&
           levels == 1 && (is_marker || key.size + 1 == directory.size);
}

static void fail(const struct range_reader *r, size_t range)
{
    sim_fail(r->sim,
             "a remote mount is stale: revision %lld changed %s during its "
             "range lease of scope %d",
             (long long)r->changed[range], ranges[range].directory,
             (int)ranges[range].scope);
}

static void note_change(struct sim *s, size_t range, int64_t revision)
{
    struct range_readers *all = s->range_readers;
    all->changed[range] = revision;
    for (struct range_reader *r = all->readers; r < all->readers + READERS;
         r++) {
        if (r->holder != 0 && all->writer_revision == revision &&
            all->writer == r->holder) {
            s->report->range_own_writes += s->now_ns < r->until_ns[range];
            continue;
        }
        r->changed[range] = revision;
        if (s->now_ns < r->until_ns[range]) {
            fail(r, range);
        }
    }
}

void range_readers_check(struct sim *s, const struct kv_event *e)
{
    struct range_readers *all = s->range_readers;
    const int64_t revision = e->item.mod_revision;
    if (all == NULL) {
        return;
    }
    if (revision > all->writer_revision &&
        bytes_equal(e->item.key, bytes_of(WRITER_KEY))) {
        all->writer_revision = revision;
        all->writer = value_number(e->item.value) - 1;
    }
    for (size_t i = 0; i < count_of(ranges); i++) {
        if (revision > all->changed[i] && changes(e, i)) {
            note_change(s, i, revision);
        }
    }
}

/* --- the readers --- */

static void request(struct sim *s, struct event *e);
static void send_write(struct sim *s, struct event *e);

static void pause_for(struct range_reader *r, struct event *e, int64_t max_ns,
                      void (*then)(struct sim *s, struct event *e))
{
    struct sim *s = r->sim;
    const int64_t ns =
        (int64_t)prng_below(&s->range_readers->prng, (uint64_t)max_ns);
    if (s->options.squalls ? !s->healed : !s->healed_for_good) {
        sim_at(s, e, s->now_ns + 1 + ns, then);
    }
}

static void pause_reader(struct range_reader *r)
{
    pause_for(r, &r->next, 60 * MS, request);
}

/* Makes the reader write during its lease, often together with another one. */
static void hurry_writers(struct range_reader *r)
{
    struct range_readers *all = r->sim->range_readers;
    struct range_reader *other = &all->readers[prng_below(&all->prng, READERS)];
    if (!r->is_writing) {
        pause_for(r, &r->next_write, MS, send_write);
    }
    if (!other->is_writing) {
        pause_for(other, &other->next_write, 3 * MS, send_write);
    }
}

static void restart_leader(struct sim *s, struct event *e)
{
    (void)e;
    if (!s->healed && sim_leader(s) != NULL) {
        squalls_restart(sim_leader(s), MS);
    }
}

/* A sole member leads again as soon as it has started, and then only its own
 * wait protects the long leases of its last process. */
static void tempt_restart(struct range_reader *r)
{
    struct sim *s = r->sim;
    struct range_readers *all = s->range_readers;
    if (s->options.squalls && s->options.members == 1 &&
        r->read.lease.granted_ns > 2 * all->lease_ns &&
        prng_chance(&all->prng, 1, 4)) {
        sim_at(s, &all->restart, s->now_ns + 1, restart_leader);
    }
}

static void responded(struct kv_call *call)
{
    struct range_reader *r = container_of(call, struct range_reader, read.call);
    struct sim *s = r->sim;
    const int64_t until_ns =
        r->sent_ns - MARGIN_NS +
        r->read.lease.granted_ns * 1000000 / (1000000 - SLOW_PPM);
    if (call->status == ST_OK && s->now_ns < until_ns &&
        r->read.lease.holder == r->holder) {
        s->report->range_leases++;
        if (call->header.revision < r->changed[r->range]) {
            fail(r, r->range);
        }
        if (until_ns > r->until_ns[r->range]) {
            r->until_ns[r->range] = until_ns;
        }
        if (r->range + OWN_RANGES >= count_of(ranges)) {
            hurry_writers(r);
        }
        tempt_restart(r);
    }
    pause_reader(r);
}

static void request(struct sim *s, struct event *e)
{
    struct range_reader *r = container_of(e, struct range_reader, next);
    struct range_readers *all = s->range_readers;
    struct member *m = sim_pick(s, &all->prng);
    if (!m->up || m->paused || m->broken || sites_keep_idle(m)) {
        pause_reader(r);
        return;
    }
    /* One reader stays with the locks, whose keys expire. Squalls have none. */
    r->range =
        r == all->readers && !s->options.squalls
            ? 0
            : count_of(ranges) - 1 - prng_below(&all->prng, all->ranges_count);
    /* A sole holder's writes overlap with those that do not affect it. */
    if (all->ranges_count == PARENT_RANGES && r != &all->readers[READERS - 1]) {
        r->range = 0;
    }
    r->sent_ns = s->now_ns;
    r->read = (struct kv_range){
        .call = {.done = responded, .timeout_ms = 200},
        .spec = {.keys = {.key = bytes_of("/")}, .count_only = true},
        .lease = {.directory = bytes_of(ranges[r->range].directory),
                  .scope = ranges[r->range].scope,
                  .holder = r->holder,
                  .wanted_ns =
                      1 + (int64_t)prng_below(&all->prng,
                                              4 * (uint64_t)all->lease_ns)}};
    kv_range(replica_kv(m->replica), &r->read);
    member_turn(m);
}

/* --- the readers' own writes --- */

static void pause_writer(struct range_reader *r)
{
    const bool rests = prng_chance(&r->sim->range_readers->prng, 1, 2);
    pause_for(r, &r->next_write, rests ? 2000 * MS : 5 * MS, send_write);
}

/* A write that failed may still commit, and is then another holder's. */
static void written(struct kv_call *call)
{
    struct range_reader *r =
        container_of(call, struct range_reader, write.call);
    struct range_readers *all = r->sim->range_readers;
    r->is_writing = false;
    if (call->status != ST_OK && r->holder != 0) {
        r->holder = ++all->holders;
        memset(r->until_ns, 0, sizeof r->until_ns);
        memcpy(r->changed, all->changed, sizeof r->changed);
    }
    pause_writer(r);
}

static void send_write(struct sim *s, struct event *e)
{
    struct range_reader *r = container_of(e, struct range_reader, next_write);
    struct prng *prng = &s->range_readers->prng;
    struct member *m = sim_pick(s, prng);
    if (!m->up || m->paused || m->broken || sites_forbid_writes(m)) {
        pause_writer(r);
        return;
    }
    const struct bytes key =
        bytes_of(own_keys[prng_below(prng, count_of(own_keys))]);
    r->ops[0] =
        (struct kv_op){.type = KV_OP_PUT,
                       .put = {.key = bytes_of(WRITER_KEY),
                               .value = value_of(r->holder + 1, r->value)}};
    r->ops[1] = prng_chance(prng, 2, 5)
                    ? (struct kv_op){.type = KV_OP_PUT, .put = {.key = key}}
                    : (struct kv_op){.type = KV_OP_DELETE_RANGE,
                                     .delete_range = {.keys = {.key = key}}};
    r->write = (struct kv_txn){
        .call = {.done = written,
                 .timeout_ms = prng_chance(prng, 1, 8) ? 2 : 500},
        .spec = {.success = r->ops, .success_count = count_of(r->ops)},
        .holder = r->holder};
    r->is_writing = true;
    kv_txn(replica_kv(m->replica), &r->write);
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
    const size_t counts[] = {PARENT_RANGES, OWN_RANGES, count_of(ranges),
                             count_of(ranges)};
    all->ranges_count = counts[prng_below(&prng, count_of(counts))];
    all->prng = prng;
    s->range_readers = all;
    for (size_t i = 0; i < READERS; i++) {
        all->readers[i].sim = s;
        /* The first reader has no holder ID, like a mount of 0.4.0. */
        all->readers[i].holder = all->holders = i;
        pause_reader(&all->readers[i]);
        pause_writer(&all->readers[i]);
    }
}

void range_readers_fini(struct sim *s)
{
    struct range_readers *all = s->range_readers;
    for (size_t i = 0; all != NULL && i < READERS; i++) {
        heap_remove(&s->events, &all->readers[i].next.at);
        heap_remove(&s->events, &all->readers[i].next_write.at);
    }
    for (size_t i = 0; all != NULL && i < MEMBERS_MAX; i++) {
        heap_remove(&s->events, &all->alarms[i].event.at);
    }
    if (all != NULL) {
        heap_remove(&s->events, &all->restart.at);
    }
    free(all);
}
