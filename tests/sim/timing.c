/* Members with different --heartbeat-interval, and so with different election
 * timeouts and read leases; some get another one when they restart. */

#include "node/replica/reads/read_lease.h"
#include "tests/sim/internal.h"

static int64_t draw_tick_ns(struct sim *s)
{
    return TICK_NS / 2 * (1 + (int64_t)prng_below(&s->extra_prng, 3));
}

static int64_t lease_ns_of(const struct sim *s, int64_t tick_ns)
{
    return sim_read_lease_ns(s) / TICK_NS * tick_ns;
}

int64_t timing_read_lease_ns(const struct member *m)
{
    return lease_ns_of(m->sim, m->tick_ns);
}

/* Half of the clusters start with equal intervals, because only those grant
 * leases. */
static int64_t first_tick_ns(const struct member *m)
{
    struct sim *s = m->sim;
    if (!s->profile.mixed_timing) {
        return TICK_NS;
    }
    sim_count(s, SIM_FAULT_OTHER_TIMING);
    return s->profile.alike_at_first && m != s->members ? s->members[0].tick_ns
                                                        : draw_tick_ns(s);
}

/* Like node/open.c, the member first waits for the leases of its previous
 * run. */
static void plan_change(struct member *m)
{
    struct sim *s = m->sim;
    m->next_tick_ns = draw_tick_ns(s);
    m->next_tick_at_ns =
        s->now_ns + read_lease_change_delay_ns(timing_read_lease_ns(m),
                                               lease_ns_of(s, m->next_tick_ns));
}

static void change(struct member *m)
{
    struct sim *s = m->sim;
    m->tick_ns = m->next_tick_ns;
    for (uint32_t i = 0; i < MEMBERS_MAX; i++) { /* its connections ended */
        s->linked_ns[m - s->members][i] = s->now_ns;
    }
    sim_count(s, SIM_FAULT_TIMING_CHANGED);
    sim_note(s, "%u has a heartbeat interval of %lld ms", member_number(m),
             (long long)(m->tick_ns / MS));
}

bool timing_may_start(struct member *m)
{
    struct sim *s = m->sim;
    if (m->tick_ns == 0) {
        m->tick_ns = first_tick_ns(m);
        return true;
    }
    if (s->profile.mixed_timing && !s->healed && m->next_tick_ns == 0 &&
        prng_chance(&s->extra_prng, 1, 2)) {
        plan_change(m);
    }
    if (m->next_tick_ns != 0 && !s->healed) { /* otherwise it keeps its flags */
        if (s->now_ns < m->next_tick_at_ns) {
            sim_at(s, &m->restart, m->next_tick_at_ns, sim_restart);
            return false;
        }
        change(m);
    }
    m->next_tick_ns = 0;
    return true;
}
