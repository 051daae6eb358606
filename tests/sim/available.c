/* Checks consistency=available, on the second mounts of every fourth seed.
 *
 * Programs read the clients' keys there. While the member reaches a quorum, a
 * read must show every revision that any member had applied when it began.
 * Otherwise it must show every revision that this member had applied, even
 * before a restart, and neither the read nor a refused write may wait. */

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>

#include "lib/base/fiber.h"
#include "lib/base/hmap.h"
#include "lib/base/must.h"
#include "tests/sim/internal.h"
#include "tests/sim/program.h"

#define READERS 2

struct reader_of_keys {
    struct available *all;
    struct event first;
    struct fiber *fiber;
};

struct available {
    struct sim *sim;
    struct programs *programs;
    struct prng prng; /* separate from the simulator's */
    struct reader_of_keys readers[READERS];
};

bool available_is_on(const struct sim *s)
{
    return s->options.seed % 4 == 3 && !s->options.basic_faults &&
           !s->options.squalls;
}

/* Weak links keep breaking after the other faults have ended. */
static int64_t calm_since_ns(const struct sim *s)
{
    int64_t since =
        s->healed_ns > s->late_until_ns ? s->healed_ns : s->late_until_ns;
    for (uint32_t from = 0; from < s->members_count; from++) {
        for (uint32_t to = 0; to < s->members_count; to++) {
            const int64_t linked_ns = s->linked_ns[from][to];
            since = linked_ns > since ? linked_ns : since;
        }
    }
    return since;
}

void available_check(struct member *m)
{
    if (!available_is_on(m->sim)) {
        return;
    }
    struct kv_status now;
    kv_status(replica_kv(m->replica), &now);
    if (now.has_last_known && now.header.revision < m->shown) {
        sim_fail(m->sim,
                 "member %u's last known state is revision %lld, and it has "
                 "shown %lld",
                 member_number(m), (long long)now.header.revision,
                 (long long)m->shown);
    }
    if (now.header.revision > m->shown) {
        m->shown = now.header.revision;
    }
    const bool stale = now.has_last_known && now.unreachable_since_ns != 0;
    m->stale_changes += stale != m->is_stale;
    m->is_stale = stale;
    if (stale && m->sim->healed &&
        m->sim->now_ns > calm_since_ns(m->sim) + 9000 * MS &&
        membership_find(replica_membership(m->replica), m->id) != NULL &&
        now.leader != 0) {
        sim_fail(m->sim, "member %u is stale long after healing",
                 member_number(m));
    }
}

static int64_t newest_shown(const struct sim *s)
{
    int64_t newest = 0;
    for (uint32_t i = 0; i < s->members_count; i++) {
        newest = s->members[i].shown > newest ? s->members[i].shown : newest;
    }
    return newest;
}

/* Returns true if the key had that value (0: absent) at or after `since`. */
static bool had_value(const struct changes *all, uint32_t key, uint64_t value,
                      int64_t since)
{
    int64_t mod;
    bool found = value_at(all, key, since, &mod) == value;
    for (size_t i = changes_at(all, since + 1); i < all->count && !found; i++) {
        found = all->list[i].key == key && all->list[i].value == value;
    }
    return found;
}

static void read_key(struct available *all, struct program *p)
{
    struct sim *s = all->sim;
    const struct member *m = program_member(p);
    const uint32_t key = (uint32_t)prng_below(&all->prng, KEYS);
    const int64_t anywhere = newest_shown(s), here = m->shown;
    const uint64_t changes = m->stale_changes, ticks = m->ticks;
    const bool was_stale = m->is_stale;
    const bool writes = was_stale && prng_chance(&all->prng, 1, 4);
    uint8_t name[9] = {0}, bytes[VALUE_SIZE_MAX];
    key_name(key, name);
    const char *path = (const char *)name + 1;
    const int fd = program_open(p, path, writes ? O_WRONLY : O_RDONLY);
    const bool stale = was_stale && changes == m->stale_changes;
    const bool fresh = !was_stale && changes == m->stale_changes;
    const int size =
        fd < 0 || writes ? fd : program_read(p, fd, bytes, sizeof bytes);
    if (stale && (writes ? fd >= 0 : fd == -EROFS)) {
        sim_fail(s, "stale member %u opened %s for %s: %d", member_number(m),
                 path, writes ? "writing" : "reading", fd);
    }
    /* A paused member's loop does not run, so its calls may outlast the
     * timeout. */
    if (stale && fd == -ETIMEDOUT && m->ticks - ticks > 2 * ELECTION_TICKS) {
        sim_fail(s, "stale member %u kept a call waiting", member_number(m));
    }
    if (writes || (size <= 0 && size != -ENOENT)) {
        return;
    }
    const uint64_t value =
        size < 0 ? 0 : value_number((struct bytes){bytes, (size_t)size});
    if (!had_value(&s->all, key, value, fresh ? anywhere : here)) {
        sim_fail(s,
                 "an available mount of member %u, %s, showed %llu for key %u, "
                 "which is older than revision %lld",
                 member_number(m), fresh ? "not stale" : "stale",
                 (unsigned long long)value, key,
                 (long long)(fresh ? anywhere : here));
    }
    if (stale) {
        sim_count(s, SIM_FAULT_STALE_READ);
    }
}

static void live(void *arg)
{
    struct available *all = ((struct reader_of_keys *)arg)->all;
    while (!all->sim->healed_for_good && !sim_failed(all->sim)) {
        struct program *p = program_begin(all->programs, false);
        if (!program_is_linearizable(p)) {
            read_key(all, p);
        }
        program_sleep(p, (int64_t)prng_below(&all->prng, 40 * MS));
        (void)program_exit(p, false);
    }
    for (;;) {
        fiber_wait();
    }
}

static void begin(struct sim *s, struct event *e)
{
    (void)s;
    fiber_go(container_of(e, struct reader_of_keys, first)->fiber);
}

struct available *available_new(struct sim *s, struct programs *programs)
{
    if (!available_is_on(s)) {
        return NULL;
    }
    struct available *all = xcalloc(1, sizeof *all);
    all->sim = s;
    all->programs = programs;
    prng_init(&all->prng, hash_u64(s->options.seed ^ 0x61766169));
    for (size_t i = 0; i < READERS; i++) {
        struct reader_of_keys *r = &all->readers[i];
        r->all = all;
        r->fiber = fiber_new(live, r);
        sim_at(s, &r->first, 500 * MS, begin);
    }
    return all;
}

void available_free(struct available *all)
{
    for (size_t i = 0; all != NULL && i < READERS; i++) {
        heap_remove(&all->sim->events, &all->readers[i].first.at);
        fiber_free(all->readers[i].fiber);
    }
    free(all);
}
