/* A seeded simulation of machines that compete for one lock, and let
 * hold_next() decide whether their holders run. Messages are delayed and lost,
 * links are cut or taken down on purpose, and keelfs is reloaded or hangs.
 *
 * tests/planted/hold_bugs.py has faults that it must find. HOLD_SEEDS sets the
 * number of seeds. */

#include "lib/base/hold.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "lib/base/prng.h"
#include "tests/support/test.h"

#define TICK_NS   (100 * MS_NS)
#define TTL_NS    (10 * SECOND_NS)
#define RENEW_NS  SECOND_NS
#define RESEND_NS (8 * SECOND_NS)
#define NEVER     INT64_MAX

enum { MACHINES = 3, TICKS = 6000, SEEDS = 100 };

static const struct hold_rules all_rules[] = {
    {1500 * MS_NS, HOLD_GRACE_NS, true}, /* a mount, or its lock keeper */
    {1500 * MS_NS, 0, false},            /* lost_locks=kill */
    {TTL_NS / 5, HOLD_GRACE_NS, true},   /* keelfs lock */
    {TTL_NS / 5, 0, false}};             /* --fence, or an elected unit */

struct renewal {
    int64_t sent_ns, arrives_ns, returns_ns;
    bool is_refused;
};

struct machine {
    struct hold_rules rules;
    enum { LINK_UP, LINK_CUT, LINK_DOWN_ON_PURPOSE } link;
    int64_t
        hangs_until_ns; /* only the timer at hold.stops_ns works till then */

    uint64_t tenure; /* of its holder, or 0 */
    struct hold hold;
    struct hold_facts facts;
    struct renewal renewal;

    /* What the checks have seen of its holder. */
    bool runs;
    bool was_ended;
    int64_t offline_ns; /* when keelfs last saw it run without a network */
};

struct world {
    uint64_t seed;
    struct prng chance;
    int64_t now_ns;
    uint64_t tenure; /* the cluster's count of holders */
    int64_t lease_ends_ns;
    struct machine machines[MACHINES];
};

static uint64_t ticks_in[HOLD_LOST + 1], resumptions;

static void check(const struct world *w, bool is_right, const char *what)
{
    if (!is_right) {
        (void)fprintf(stderr, "seed %" PRIu64 " FAILED: %s\n", w->seed, what);
    }
    EXPECT(is_right);
}

static bool one_in(struct world *w, uint32_t n)
{
    return prng_chance(&w->chance, 1, n);
}

/* Most messages are quick, and some take longer than the margin. */
static int64_t after_delay(struct world *w)
{
    const uint64_t ticks = prng_below(&w->chance, one_in(w, 8) ? 60 : 3);
    return w->now_ns + (int64_t)ticks * TICK_NS;
}

static void disturb(struct world *w, struct machine *m)
{
    if (one_in(w, m->link == LINK_UP ? 200 : 100)) {
        m->link = prng_below(&w->chance, 3);
    }
    if (one_in(w, 500)) {
        m->hangs_until_ns =
            w->now_ns + (int64_t)prng_below(&w->chance, 2 * TTL_NS);
    }
    const bool reloads = m->tenure != 0 && m->rules.pauses &&
                         m->hold.state != HOLD_LOST && one_in(w, 300) &&
                         w->now_ns >= m->hangs_until_ns;
    if (reloads) {
        m->hold = hold_start(!m->runs);
        m->offline_ns = 0;
    }
}

static void take_lock(struct world *w, struct machine *m)
{
    w->lease_ends_ns = w->now_ns + TTL_NS;
    *m = (struct machine){.rules = m->rules,
                          .tenure = ++w->tenure,
                          .hold = hold_start(false),
                          .facts.lease = {w->now_ns, TTL_NS},
                          .renewal = {w->now_ns, NEVER, NEVER, false},
                          .runs = true};
}

/* The cluster counts the TTL from a renewal's arrival. */
static void renew(struct world *w, struct machine *m)
{
    struct renewal *r = &m->renewal;
    const bool is_awaited = r->arrives_ns != NEVER || r->returns_ns != NEVER;
    if (m->link != LINK_UP) {
        r->arrives_ns = r->returns_ns = NEVER;
    } else if (w->now_ns >= r->arrives_ns) {
        r->is_refused = m->tenure != w->tenure;
        w->lease_ends_ns =
            r->is_refused ? w->lease_ends_ns : w->now_ns + TTL_NS;
        r->arrives_ns = NEVER;
        r->returns_ns = after_delay(w);
    } else if (w->now_ns < m->hangs_until_ns) {
        return;
    } else if (w->now_ns >= r->returns_ns) {
        m->facts.is_lost = r->is_refused;
        m->facts.lease.sent_ns =
            r->is_refused ? m->facts.lease.sent_ns : r->sent_ns;
        r->returns_ns = NEVER;
    } else if (w->now_ns >= r->sent_ns + (is_awaited ? RESEND_NS : RENEW_NS)) {
        *r = (struct renewal){w->now_ns, after_delay(w), NEVER, false};
    }
}

/* Whether the manual lets the holder run beside its successor. */
static bool has_excuse(const struct world *w, const struct machine *m)
{
    return m->offline_ns != 0 && w->now_ns < m->offline_ns + m->rules.grace_ns;
}

static void decide(struct world *w, struct machine *m)
{
    m->facts.now_ns = w->now_ns;
    m->facts.is_offline = m->link == LINK_DOWN_ON_PURPOSE;
    m->offline_ns = !m->runs              ? 0
                    : m->facts.is_offline ? w->now_ns
                                          : m->offline_ns;
    m->hold = hold_next(m->hold, m->rules, m->facts);
    const bool is_renewed =
        w->now_ns < m->facts.lease.sent_ns + TTL_NS - m->rules.margin_ns;
    const bool runs = hold_may_run(m->hold);
    const bool is_lost = m->hold.state == HOLD_LOST;
    check(w, !m->was_ended || is_lost, "an ended holder has come back");
    check(w, !m->facts.is_lost || is_lost, "a former holder is not ended");
    check(w, !is_lost || m->was_ended || m->facts.is_lost || !m->rules.pauses,
          "a holder is ended instead of paused");
    check(w, m->hold.state != HOLD_PAUSED || m->rules.pauses,
          "a holder is paused instead of ended");
    check(w, runs || m->was_ended || m->facts.is_lost || !is_renewed,
          "a holder with a valid lease does not run");
    check(w, runs || m->facts.is_lost || !has_excuse(w, m),
          "a job that has taken the network down is stopped");
    check(w, !runs || is_renewed || has_excuse(w, m),
          "a holder runs too close to its lease's end");
    resumptions += runs && !m->runs;
    ticks_in[m->hold.state]++;
    m->runs = runs;
    m->was_ended = is_lost;
}

static void step(struct world *w, struct machine *m)
{
    const bool hangs = w->now_ns < m->hangs_until_ns;
    if (m->tenure == 0) {
        /* Sometimes nobody wants an expired lock. */
        if (m->link == LINK_UP && w->now_ns >= w->lease_ends_ns &&
            one_in(w, 30)) {
            take_lock(w, m);
            decide(w, m);
        }
        return;
    }
    if (m->runs && w->now_ns >= m->hold.stops_ns) {
        m->runs = false;
        m->was_ended = !m->rules.pauses;
    }
    renew(w, m);
    if (!hangs) {
        decide(w, m);
    }
    if (m->hold.state == HOLD_LOST && one_in(w, 20)) {
        m->tenure = 0;
    }
}

static void simulate(uint64_t seed)
{
    struct world w = {.seed = seed, .now_ns = SECOND_NS};
    prng_init(&w.chance, seed);
    for (size_t i = 0; i < MACHINES; i++) {
        w.machines[i].rules = all_rules[prng_below(
            &w.chance, sizeof all_rules / sizeof *all_rules)];
    }
    for (int tick = 0; tick < TICKS; tick++, w.now_ns += TICK_NS) {
        size_t running = 0;
        for (size_t i = 0; i < MACHINES; i++) {
            step(&w, &w.machines[i]);
        }
        for (size_t i = 0; i < MACHINES; i++) {
            struct machine *m = &w.machines[i];
            const bool runs = m->tenure != 0 && m->runs;
            running += runs && !(m->tenure != w.tenure && has_excuse(&w, m));
            check(&w, running <= 1, "two holders run at once");
            disturb(&w, m);
        }
    }
}

TEST(hold, no_two_holders_run_at_once)
{
    const char *first = getenv("SEED"), *count = getenv("HOLD_SEEDS");
    const uint64_t seed = first != NULL ? strtoull(first, NULL, 10) : 1;
    const uint64_t seeds = count != NULL ? strtoull(count, NULL, 10) : SEEDS;
    for (uint64_t i = 0; i < seeds; i++) {
        simulate(seed + i);
    }
    for (size_t i = 0; i <= HOLD_LOST; i++) {
        EXPECT(ticks_in[i] > 0);
    }
    EXPECT(resumptions > 0);
}
