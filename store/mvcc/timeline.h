/* Maps times to revisions (store-S30). */
#ifndef STORE_MVCC_TIMELINE_H
#define STORE_MVCC_TIMELINE_H

#include "store/store.h"

/* From this data format on, commit times go back when a clock is corrected. */
#define TIMELINE_FORMAT 5

/* `revision` existed at `now_ns`, on the monotonic clock. */
struct timeline_sample {
    int64_t revision, now_ns;
};

/* Only in memory. */
struct timeline {
    int64_t newest_ns; /* the commit time of the newest revision */
    /* For store_aged_revision(): the two latest samples, and the wall clock
     * minus the monotonic clock at the first sample. */
    struct timeline_sample older, newer;
    int64_t wall_offset_ns;
};

/* Call this with the commit time of each new revision. */
void timeline_add(struct store *s, int64_t revision, int64_t time_ns);

#endif
