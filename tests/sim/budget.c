/* The history budget, in every eighth seed: the quota is so small that the
 * members compact by themselves, concurrently with clients and faults. */

#include "node/replica/replica_internal.h"
#include "tests/sim/internal.h"

bool budget_is_on(const struct sim *s)
{
    return s->options.seed % 8 == 6 && !s->options.basic_faults &&
           !s->options.squalls;
}

void budget_check(struct member *m)
{
    struct sim *s = m->sim;
    const struct budget *b = &m->replica->budget;
    if (!b->out || b->command.op != STORE_BUDGET_COMPACT) {
        return;
    }
    if (!budget_is_on(s)) {
        sim_fail(s, "member %u compacts although the history budget is off",
                 member_number(m));
    } else if (b->command.revision > s->compact_asked) {
        s->compact_asked = b->command.revision;
        sim_count(s, SIM_FAULT_BUDGET_STEP);
    }
}
