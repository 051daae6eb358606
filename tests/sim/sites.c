/* Squalls in which a minority of the members is at a distant site. A round trip
 * takes one to three heartbeat intervals, so a read lease's grant arrives after
 * later requests have left.
 *
 * A distant member gets a lease only while nobody writes. So each episode
 * begins quietly, and writes resume just when a lease must have ended:
 *
 *   NEAR -> QUIET -> UNHEARD -> CUT -> NEAR
 *                 -> IDLE -> BUSY -> NEAR */

#include <stdlib.h>

#include "lib/base/hmap.h"
#include "lib/base/must.h"
#include "tests/sim/internal.h"

struct sites {
    struct prng prng; /* separate from the simulator's */
    struct event step;
    enum {
        NEAR,    /* there is no delay, so all members catch up */
        QUIET,   /* the minority is distant, and acquires leases */
        UNHEARD, /* it still receives grants, but its messages are lost */
        CUT,     /* the majority writes without it */
        IDLE,    /* it has no reads, and returns leases with grants in flight */
        BUSY     /* it reads again, and the majority writes */
    } phase;
    bool is_distant[MEMBERS_MAX];
    int64_t outward_ns, inward_ns; /* the delays from and to the minority */
};

bool sites_are_used(const struct sim *s)
{
    const struct sim_options *o = &s->options;
    return o->squalls && !o->basic_faults && !o->changes && o->members >= 3 &&
           hash_u64(o->seed ^ 0x73697465) % (o->members == 5 ? 2 : 6) == 0;
}

static bool is_distant(const struct member *m)
{
    return m->sim->sites->is_distant[member_number(m) - 1];
}

int64_t sites_delay_ns(const struct member *from, const struct member *to)
{
    const struct sites *q = from->sim->sites;
    if (q == NULL || q->phase == NEAR || from->sim->healed ||
        is_distant(from) == is_distant(to)) {
        return 0;
    }
    return is_distant(from) ? q->outward_ns : q->inward_ns;
}

bool sites_forbid_writes(const struct member *m)
{
    const struct sites *q = m->sim->sites;
    if (q == NULL || m->sim->healed) {
        return false;
    }
    return is_distant(m) || (q->phase != CUT && q->phase != BUSY);
}

bool sites_keep_idle(const struct member *m)
{
    const struct sites *q = m->sim->sites;
    return q != NULL && q->phase == IDLE && is_distant(m);
}

static int64_t draw_ticks_ns(struct sites *q, int64_t least, int64_t most)
{
    const uint64_t span_ns = (uint64_t)((most - least) * TICK_NS);
    return least * TICK_NS + (int64_t)prng_below(&q->prng, span_ns);
}

/* A minority of two usually includes the leader. The delay is in either
 * direction, or half in each. */
static void draw_sites(struct sim *s, struct sites *q)
{
    const struct member *first = sim_leader(s);
    if (first == NULL || s->members_count == 3 || prng_chance(&q->prng, 1, 4)) {
        first = sim_pick(s, &q->prng);
    }
    const uint32_t n = s->members_count;
    for (uint32_t i = 0; i < n; i++) {
        q->is_distant[(member_number(first) - 1 + i) % n] = i < n / 2;
    }
    const int64_t round_trip_ns = draw_ticks_ns(q, 1, 3);
    q->outward_ns = round_trip_ns / 2 * (int64_t)prng_below(&q->prng, 3);
    q->inward_ns = round_trip_ns - q->outward_ns;
}

/* Loses the messages from the minority, or those to it. */
static void cut(struct sim *s, bool from_minority)
{
    const bool *distant = s->sites->is_distant;
    for (uint32_t a = 0; a < s->members_count; a++) {
        for (uint32_t b = 0; b < s->members_count; b++) {
            s->cut[a][b] |=
                distant[a] == from_minority && distant[a] != distant[b];
        }
    }
}

/* Enters the next phase, and returns its duration. */
static int64_t advance(struct sim *s, struct sites *q)
{
    switch (q->phase) {
    case NEAR:
        draw_sites(s, q);
        q->phase = QUIET;
        return draw_ticks_ns(q, 6, 10);
    case QUIET:
        if (prng_chance(&q->prng, 1, 3)) {
            sim_count(s, SIM_FAULT_SITE_IDLE);
            q->phase = IDLE;
            return draw_ticks_ns(q, 3, 5);
        }
        sim_count(s, SIM_FAULT_SITE_CUT);
        cut(s, true);
        q->phase = UNHEARD;
        return q->inward_ns + draw_ticks_ns(q, 0, 1);
    case UNHEARD:
        cut(s, false);
        q->phase = CUT;
        return sim_read_lease_ns(s) + draw_ticks_ns(q, 3, 6);
    case IDLE:
        q->phase = BUSY;
        return draw_ticks_ns(q, 2, 4);
    case CUT:
    case BUSY:
        break;
    }
    network_heal(s);
    q->phase = NEAR;
    return draw_ticks_ns(q, 3, 5);
}

static void take_step(struct sim *s, struct event *e)
{
    if (s->healed) {
        s->sites->phase = NEAR;
        return;
    }
    sim_at(s, e, s->now_ns + advance(s, s->sites), take_step);
    sim_note(s, "the sites enter phase %d", (int)s->sites->phase);
}

void sites_begin(struct sim *s)
{
    s->sites = xcalloc(1, sizeof *s->sites);
    prng_init(&s->sites->prng, hash_u64(s->options.seed ^ 0x666172));
    sim_at(s, &s->sites->step, 1500 * MS, take_step);
}

void sites_fini(struct sim *s)
{
    if (s->sites != NULL) {
        heap_remove(&s->events, &s->sites->step.at);
        free(s->sites);
    }
}
