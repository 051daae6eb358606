/* Stores that fail a check while their members run, and must be replaced.
 *
 * No bit really changes, so that every call keeps its one right answer; rot.c
 * shows that changed bits are seen. Half of the damage also halts the member,
 * as it does when an entry or a flush meets it. */

#include "lib/base/log.h"
#include "tests/sim/internal.h"

static bool is_damaged(const struct member *m)
{
    return m->up && replica_is_damaged(m->replica);
}

/* Some voter stays intact. */
static bool may_damage(const struct member *m)
{
    const struct sim *s = m->sim;
    size_t damaged = 0;
    for (uint32_t i = 0; i < s->members_count; i++) {
        damaged += is_damaged(&s->members[i]);
    }
    return m->up && !m->paused && !m->broken && !is_damaged(m) &&
           store_applied_index(m->store) > 0 && !store_is_applying(m->store) &&
           damaged + 1 < replica_membership(m->replica)->conf.voters_count &&
           m->real_disk == NULL &&
           (s->options.witness || membership_can_spare(s, m));
}

static void damage(struct sim *s, struct event *e)
{
    static const struct fault what = {"the simulator has damaged the store"};
    if (s->healed) {
        return;
    }
    struct member *m = sim_pick(s, &s->machine_prng);
    if (may_damage(m)) {
        store_note_damage(m->store, &what);
        const bool halts = prng_chance(&s->machine_prng, 1, 2) &&
                           !s->options.changes && /* it may be left alone */
                           replica_halts_for(m->replica, ST_CORRUPT);
        sim_count(s, halts ? SIM_FAULT_STORE_HALTS : SIM_FAULT_STORE_DAMAGED);
        sim_note(s, "%u has a damaged store%s", member_number(m),
                 halts ? ", and halts" : "");
        member_turn(m);
    }
    sim_at(s, e, s->now_ns + (int64_t)prng_below(&s->machine_prng, 4000 * MS),
           damage);
}

void repair_begin(struct sim *s)
{
    prng_init(&s->machine_prng, s->options.seed ^ (UINT64_C(131) << 32));
    if (s->options.bad_machines) {
        log_set_level(LOG_ERROR + 1); /* members report damage as an error */
        sim_at(s, &s->damaging, 2000 * MS, damage);
    }
}

void repair_check_end(struct sim *s)
{
    uint32_t damaged = 0, intact = 0;
    for (uint32_t i = 0; i < s->members_count; i++) {
        const struct member *m = &s->members[i];
        damaged = is_damaged(m) ? member_number(m) : damaged;
        intact += m->up && !is_damaged(m) &&
                  membership_is_voter(replica_membership(m->replica), m->id);
    }
    if (damaged != 0 && intact > 0) {
        sim_fail(s, "the store of member %u was never repaired", damaged);
    }
}
