/* Simulates stores larger than memory. Some pages are not resident, and reads
 * that need them wait while everything else continues. */

#include "lib/base/codec.h"
#include "lib/base/must.h"
#include "tests/sim/internal.h"

void pages_draw_profile(struct sim *s)
{
    prng_init(&s->pages_prng, s->options.seed ^ (UINT64_C(83) << 32));
    s->profile.short_memory = prng_chance(&s->pages_prng, 1, 3);
}

static bool has(struct store_memory *m, const void *at, uint64_t offset,
                size_t size)
{
    (void)at;
    (void)offset;
    (void)size;
    return !prng_chance(
        &container_of(m, struct member, memory)->sim->pages_prng, 1, 16);
}

struct store_memory *pages_memory(void *member)
{
    struct member *m = member;
    m->memory.has = has;
    return m->sim->profile.short_memory ? &m->memory : NULL;
}

static void fetched(struct sim *s, struct event *e)
{
    struct member *m = container_of(e, struct member, fetched);
    if (m->paused) {
        sim_at(s, e, s->now_ns + 10 * MS, fetched);
        return;
    }
    struct buf numbers = m->fetching;
    m->fetching = (struct buf){0};
    for (size_t at = 0; at < numbers.size; at += sizeof(uint64_t)) {
        replica_fetched(m->replica, get_u64(numbers.data + at));
    }
    buf_fini(&numbers);
    member_turn(m);
}

void pages_fetch(void *member, uint64_t number)
{
    struct member *m = member;
    uint8_t bytes[sizeof number];
    put_u64(bytes, number);
    if (number != 0) {
        sim_count(m->sim, SIM_FAULT_PAGE_MISSING);
    }
    if (m->fetching.size == 0) {
        sim_at(m->sim, &m->fetched,
               m->sim->now_ns +
                   (int64_t)prng_below(&m->sim->pages_prng, 20 * MS),
               fetched);
    }
    buf_append(&m->fetching, (struct bytes){bytes, sizeof bytes});
}

void pages_forget(struct member *m)
{
    heap_remove(&m->sim->events, &m->fetched.at);
    buf_clear(&m->fetching);
}
