/* A stretch of the history of some keys, in memory. It omits the writes to keys
 * with a lease, and those of a share's trial, which belong to no changeset and
 * can be very many. */
#ifndef CMD_HISTORY_EVENT_WINDOW_H
#define CMD_HISTORY_EVENT_WINDOW_H

#include "cmd/ctl/past_events.h"
#include "cmd/history/changeset.h"
#include "cmd/history/selection.h"

struct window_request {
    struct history history; /* its `after` or `last` says where to begin */
    int64_t now;
    struct bytes named; /* a key whose events are all kept */
    /* Roughly limit the events that are kept from before revision `first`, and
     * those that are read after revision `last`. */
    int64_t first, last;
    size_t before_max, after_max;
};

struct event_window {
    struct key_event *events; /* oldest first */
    size_t count, capacity;
    struct arena arena;
    /* The revisions that are covered. `start` is 0 if there are no older
     * events, and `end` is the request's `now` if there are no later ones. */
    int64_t start, end;
    int64_t start_ns;   /* the time of the first event, even if it is omitted */
    int64_t compacted;  /* the oldest remaining revision, if that was reached */
    bool begins_in_gap; /* as in struct history */
};

struct event_window event_window_read(const struct selection *s,
                                      struct window_request request);
void event_window_fini(struct event_window *w);

/* Copies the fields that changesets need. */
struct key_version key_version_copy(struct arena *arena, struct key_version v);
/* The result points into the change. */
struct key_event key_event_of(const struct change *c);

#endif
