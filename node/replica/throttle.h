/* Slows writers down when they fill the memtable faster than it is flushed.
 *
 * During a flush the next memtable may grow to STORE_FULL_PPM, and then all
 * writers have to stop.  To avoid that, the remaining space is spread over the
 * time that the flush is still expected to take: growth that uses a tenth of
 * the space delays the next proposals by a tenth of the time.
 *
 * If writers outran the previous flush, the current flush is expected to take
 * as long as that one did, and writes are paced from its start. Otherwise
 * writers are not delayed until the new memtable is due for its own flush. A
 * flush that has overrun its expected duration by some time is expected to need
 * that much time again, so the write rate falls but never reaches zero. */
#ifndef NODE_REPLICA_THROTTLE_H
#define NODE_REPLICA_THROTTLE_H

#include <stdint.h>

#define THROTTLE_DELAY_MAX_NS INT64_C(1000000000)

/* A zeroed struct is idle. */
struct throttle {
    bool is_flushing;
    int64_t began_ns;
    int64_t expected_ns; /* the expected flush duration; 0 if the last flush
                            kept up */
    uint64_t fullness; /* the memtable's fullness at the last update, in ppm */
    int64_t admitted_ns; /* when writes were last proposed */
    int64_t next_ns;     /* when writes may be proposed again */
};

void throttle_flush_began(struct throttle *t, int64_t now_ns);
/* Call this once per loop iteration, with store_is_flushing() and
 * store_fullness_ppm(). */
void throttle_update(struct throttle *t, bool is_flushing, uint64_t fullness,
                     int64_t now_ns);
/* Returns true if the queued writes may be proposed now. */
bool throttle_admit(struct throttle *t, int64_t now_ns);
/* Returns true if writes have to wait until t->next_ns. */
bool throttle_delays(const struct throttle *t, int64_t now_ns);

#endif
