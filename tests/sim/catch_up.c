/* Checks that members catch up under continuous writes.
 *
 * Clients that wait at a lagging member write nothing, which would let it catch
 * up. So with slow snapshots an extra writer keeps the leader's log growing. It
 * deletes a key that never exists, which leaves the history unchanged. Once
 * faults have stopped, every member must converge while that writer
 * continues. */

#include "tests/sim/internal.h"

#define WRITE_PAUSE_NS (8 * MS)
#define SAMPLE_NS      (200 * MS)

static void write_next(struct sim *s, struct event *e);

static void written(struct kv_call *call)
{
    struct sim *s = container_of(call, struct sim, writer.txn.call);
    sim_at(s, &s->writer.next, s->now_ns + WRITE_PAUSE_NS, write_next);
}

static void write_next(struct sim *s, struct event *e)
{
    struct writer *w = &s->writer;
    struct member *leader = sim_leader(s);
    if (s->healed_for_good) {
        return;
    }
    if (leader == NULL) {
        sim_at(s, e, s->now_ns + TICK_NS, write_next);
        return;
    }
    w->op = (struct kv_op){.type = KV_OP_DELETE_RANGE,
                           .delete_range.keys.key = bytes_of("absent")};
    w->txn = (struct kv_txn){.call = {.done = written, .timeout_ms = 500},
                             .spec = {.success = &w->op, .success_count = 1}};
    kv_txn(replica_kv(leader->replica), &w->txn);
    member_turn(leader);
}

void catch_up_begin(struct sim *s)
{
    if (s->profile.slow_snapshots) {
        sim_at(s, &s->writer.next, 0, write_next);
    }
}

int64_t catch_up_transfer_ns(struct sim *s)
{
    if (!s->profile.slow_snapshots) {
        return 0;
    }
    sim_count(s, SIM_FAULT_SLOW_SNAPSHOT);
    return 1000 * MS + (int64_t)prng_below(&s->extra_prng, 500 * MS);
}

/* --- convergence --- */

/* Returns true if the member has applied `index` and reports itself healthy. */
static bool has_converged(const struct member *m, uint64_t index)
{
    struct kv_status status;
    if (!m->up || store_applied_index(m->store) < index) {
        return false;
    }
    kv_status(replica_kv(m->replica), &status);
    return !status.behind && !status.no_state;
}

/* Members that the operator added or removed after the faults ended are
 * exempt. */
static bool must_converge(struct sim *s, const struct member *m)
{
    if (!m->up || m->up_since_ns > s->healed_ns) {
        return false;
    }
    for (uint32_t i = 0; i < s->members_count; i++) {
        const struct member *other = &s->members[i];
        if (other->up && replica_leads(other->replica) &&
            membership_find(replica_membership(other->replica), m->id) ==
                NULL) {
            return false;
        }
    }
    return !replica_was_removed(m->replica);
}

void catch_up_run_until(struct sim *s, int64_t end_ns)
{
    bool converged[MEMBERS_MAX] = {false};
    sim_run_until(s, s->now_ns + (end_ns - s->now_ns) / 2);
    while (s->now_ns < end_ns && !sim_failed(s)) {
        const uint64_t index = safety_applied(s);
        const int64_t next_ns = s->now_ns + SAMPLE_NS;
        sim_run_until(s, next_ns < end_ns ? next_ns : end_ns);
        for (uint32_t i = 0; i < s->members_count; i++) {
            const struct member *m = &s->members[i];
            converged[i] |= !must_converge(s, m) || has_converged(m, index);
        }
    }
    for (uint32_t i = 0; i < s->members_count && !sim_failed(s); i++) {
        if (!converged[i]) {
            membership_describe(s);
            sim_fail(s, "member %u does not catch up while writes go on",
                     i + 1);
        }
    }
}
