/* The rate of writes during a flush; see throttle.h. */

#include "node/replica/throttle.h"

#include <stdlib.h>

#include "store/store.h"

/* Writers have outrun a flush if the next memtable is this full when the flush
 * ends. */
#define OUTRUN_PPM (STORE_DUE_PPM + STORE_DUE_PPM / 4)
/* In a burst, writers may use 1/BURST_PARTS of the memtable's remaining space
 * without delay. */
#define BURST_PARTS 8

static void end_flush(struct throttle *t, int64_t now_ns)
{
    if (t->is_flushing) {
        t->expected_ns = t->fullness >= OUTRUN_PPM ? now_ns - t->began_ns : 0;
        t->is_flushing = false;
    }
}

void throttle_flush_began(struct throttle *t, int64_t now_ns)
{
    end_flush(t, now_ns);
    t->is_flushing = true;
    t->began_ns = now_ns;
    t->fullness = 0;
    t->next_ns = INT64_MIN;
}

/* Returns the time that writers should take to fill the memtable's remaining
 * space. Adding a third of the flush's expected duration reserves a quarter of
 * the space, in case the flush takes longer than expected. */
static int64_t horizon_ns(const struct throttle *t, int64_t now_ns)
{
    return llabs(t->began_ns + t->expected_ns - now_ns) + t->expected_ns / 3;
}

void throttle_update(struct throttle *t, bool is_flushing, uint64_t fullness,
                     int64_t now_ns)
{
    const uint64_t before = t->fullness;
    t->fullness = fullness;
    if (!is_flushing) {
        end_flush(t, now_ns);
    }
    if (!t->is_flushing || fullness <= before || fullness >= STORE_FULL_PPM ||
        (t->expected_ns == 0 && fullness < STORE_DUE_PPM)) {
        return;
    }
    const int64_t horizon = horizon_ns(t, now_ns);
    const int64_t earliest_ns = now_ns - horizon / BURST_PARTS;
    const int64_t latest_ns = t->admitted_ns + THROTTLE_DELAY_MAX_NS;
    const double used =
        (double)(fullness - before) / (double)(STORE_FULL_PPM - before);
    const int64_t next_ns =
        (t->next_ns > earliest_ns ? t->next_ns : earliest_ns) +
        (int64_t)(used * (double)horizon);
    t->next_ns = next_ns < latest_ns ? next_ns : latest_ns;
}

bool throttle_delays(const struct throttle *t, int64_t now_ns)
{
    return t->is_flushing && now_ns < t->next_ns;
}

bool throttle_admit(struct throttle *t, int64_t now_ns)
{
    if (throttle_delays(t, now_ns)) {
        return false;
    }
    t->admitted_ns = now_ns;
    return true;
}
