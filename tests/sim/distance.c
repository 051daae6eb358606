/* Members that are far enough apart to pace their writes and to pipeline chunks
 * (--distant). Now and then, entries hold up a link as a large write does.
 * Control messages then overtake them, as on the third connection between real
 * members (node/peer/topic.h). */

#include "node/replica/replica_internal.h"
#include "tests/sim/internal.h"

#define ONE_WAY_NS     (3 * MS)
#define BACKLOG_NS_MAX (300 * MS)
#define BACKLOG_BYTES  100000 /* more than any member has in transit */

static bool is_on(const struct sim *s)
{
    return s->options.distant && !s->options.basic_faults;
}

static int64_t *backlog_end_ns(const struct member *from,
                               const struct member *to)
{
    struct sim *s = from->sim;
    return &s->backlog_ends_ns[from - s->members][to - s->members];
}

int64_t distance_backlog_ns(const struct member *from, const struct member *to)
{
    const int64_t left_ns = *backlog_end_ns(from, to) - from->sim->now_ns;
    return left_ns > 0 ? left_ns : 0;
}

int64_t distance_delay_ns(const struct sim *s)
{
    return is_on(s) ? ONE_WAY_NS : 0;
}

static int64_t round_trip_ns(void *member, uint64_t id, int64_t *ret_least_ns)
{
    const struct member *from = member, *to = network_member(from->sim, id);
    *ret_least_ns = to != NULL ? 2 * ONE_WAY_NS : 0;
    return to != NULL ? *ret_least_ns + distance_backlog_ns(from, to)
                      : INT64_MAX;
}

static uint64_t backlog(void *member, uint64_t id)
{
    const struct member *from = member;
    if (network_connected_ms(member, id) < 0) {
        return UINT64_MAX;
    }
    const struct member *to = network_member(from->sim, id);
    return distance_backlog_ns(from, to) > 0 ? BACKLOG_BYTES : 0;
}

void distance_set_options(const struct sim *s, struct replica_options *to)
{
    if (is_on(s)) {
        to->round_trip_ns = round_trip_ns;
        to->backlog = backlog;
    }
}

static size_t count_chunks(const struct list *pendings)
{
    size_t count = 0;
    list_each (link, pendings) {
        const struct pending *p = container_of(link, struct pending, link);
        count += p->kind == PENDING_STAGE;
    }
    return count;
}

static void count_mechanisms(const struct member *m)
{
    const struct pending_table *t = &m->replica->pending;
    const size_t chunks = count_chunks(&t->proposed) + count_chunks(&t->logged);
    /* One more may belong to an upload that was canceled. */
    if (chunks > replica_stagings(m->replica) + 1) {
        sim_count(m->sim, SIM_FAULT_PIPELINED);
    }
    if (!list_is_empty(&t->deferred)) {
        sim_count(m->sim, SIM_FAULT_PACED);
    }
}

void distance_note_entries(const struct member *from, const struct member *to)
{
    struct sim *s = from->sim;
    if (!is_on(s)) {
        return;
    }
    count_mechanisms(from);
    if (distance_backlog_ns(from, to) == 0 &&
        prng_chance(&s->link_prng, 1, 60)) {
        *backlog_end_ns(from, to) =
            s->now_ns + (int64_t)prng_below(&s->link_prng, BACKLOG_NS_MAX);
    }
}
