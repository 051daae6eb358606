#include "lib/base/log_limit.h"

#include "lib/base/must.h"
#include "lib/base/time_units.h"

#define PAUSE_NS      (10 * INT64_C(1000000000))
#define FORGET_NS     (60 * INT64_C(1000000000))
#define DOUBLINGS_MAX 6

/* Returns the event with that key, or else the least recent one. */
static struct log_limit_event *find(struct log_limit *l, uint64_t key)
{
    struct log_limit_event *oldest = l->events;
    for (size_t i = 0; i < count_of(l->events); i++) {
        struct log_limit_event *e = &l->events[i];
        if (e->key == key) {
            return e;
        }
        oldest = e->seen_ns < oldest->seen_ns ? e : oldest;
    }
    return oldest;
}

bool log_limit_allows(struct log_limit *l, uint64_t key, unsigned burst,
                      int64_t now_ns)
{
    struct log_limit_event *e = find(l, key);
    if (e->key != key || now_ns - e->seen_ns > FORGET_NS) {
        *e = (struct log_limit_event){.key = key};
    }
    e->seen_ns = now_ns;
    if (now_ns < e->next_ns) {
        return false;
    }
    if (burst == LOG_LIMIT_HOURLY) {
        e->next_ns = now_ns + HOUR_S * SECOND_NS;
    } else if (++e->logged >= burst) {
        const uint64_t over = e->logged - burst;
        e->next_ns =
            now_ns +
            (PAUSE_NS << (over < DOUBLINGS_MAX ? over : DOUBLINGS_MAX));
    }
    return true;
}
