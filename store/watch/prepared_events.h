/* The events of one large revision, made while its command is carried out
 * (steps.h): gathering them takes longer than the changes did, and once the
 * revision is there nobody may be answered before first watches are told. */
#ifndef STORE_WATCH_PREPARED_EVENTS_H
#define STORE_WATCH_PREPARED_EVENTS_H

#include "store/internal.h"
#include "store/watch/events.h"

struct ready {
    int64_t revision;
    struct kv_event *events; /* without `prev` */
    size_t count;
    struct bytes least, greatest; /* of their keys */
    bool whole;                   /* else large values were left out */
    struct arena arena;
};

/* A change as an event; without `prev`.  `bare`: large values are left out. */
enum status event_of_change(const struct store *s, struct arena *a,
                            struct change *c, bool bare, struct kv_event *ret,
                            struct fault *reterr) MUST_USE;

/* For the revision that the command has made, at its end: s->ready, or NULL
 * when it is small or nobody is told. */
void ready_make(struct store *s);
void ready_free(struct store *s);

#endif
