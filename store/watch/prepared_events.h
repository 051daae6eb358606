/* Prepares the events of a large revision while its command is applied in steps
 * (steps.h).
 *
 * Building the events takes longer than applying the changes. Once the revision
 * exists, no response may be sent until its events are delivered to the watches
 * that set kv_watch.first (store-S14), so building the events only at that
 * point would stall all requests. */
#ifndef STORE_WATCH_PREPARED_EVENTS_H
#define STORE_WATCH_PREPARED_EVENTS_H

#include "store/internal.h"
#include "store/watch/events.h"

struct ready {
    int64_t revision;
    struct kv_event *events; /* their `prev` fields are not set */
    size_t count;
    struct bytes least, greatest; /* the smallest and largest key */
    bool whole; /* false if the events may lack their large values */
    struct arena arena;
    struct omap values; /* for event_item_of() */
};

/* Like item_of_version(), but assembles a chunked value only once for all hard
 * links of a file. `values` indexes those values in `a`, so it must be emptied
 * together with that arena. */
enum status event_item_of(const struct store *s, struct arena *a,
                          struct omap *values, struct bytes key,
                          struct version v, struct kv_item *ret,
                          struct fault *reterr) MUST_USE;

/* Converts a change to an event without `prev`. With `bare`, large values are
 * omitted. */
enum status event_of_change(const struct store *s, struct arena *a,
                            struct omap *values, struct change *c, bool bare,
                            struct kv_event *ret,
                            struct fault *reterr) MUST_USE;

/* Prepares s->ready for the revision that the command has just created.
 * s->ready stays NULL if the revision is small, or if there is neither a watch
 * with kv_watch.first nor a watch on a range. */
void ready_make(struct store *s);
void ready_free(struct store *s);

#endif
