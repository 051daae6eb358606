/* A bounded summary of the deletions that the history budget has compacted.
 *
 * A watch can resume from a compacted revision if none of its keys has changed
 * since. For a key that is live at the oldest readable revision, its mod
 * revision shows whether it has changed. The summary covers the other cases:
 * keys that were deleted before the oldest readable revision, and versions that
 * were replaced exactly at it. It is a list of key intervals, each with the
 * newest revision of such a change. Merging two intervals may report a change
 * that never happened, but never hides one.
 *
 * Each member builds its own summary in its flushes, ahead of garbage
 * collection (store-S19). The summary is a named record of the state, so it is
 * committed with the keys, and snapshots for other members include it. */
#ifndef STORE_BACKEND_DELETION_SUMMARY_H
#define STORE_BACKEND_DELETION_SUMMARY_H

#include "store/backend/state.h"

#define DELETIONS_RECORD        "deletions"
#define DELETIONS_INTERVALS_MAX 256u
#define DELETIONS_KEY_MAX       128u /* longer keys are truncated */

/* The summary covers the revisions from `since` to before `until`. */
struct deletion_span {
    int64_t since, until;
};

/* Returns false if there is no summary. */
bool deletions_span(const struct state_records *r, struct deletion_span *ret);
/* Whether one of the keys may have been deleted at or after the revision. */
bool deletions_overlap(const struct state_records *r,
                       const struct kv_keys *keys, int64_t revision);
/* Starts an empty summary at the revision. */
void deletions_reset(struct state_records *r, int64_t revision);
/* Resets the summary of deletions if it is damaged or out of date. Call this
 * after loading the state. */
void deletions_validate(struct state *s);

/* --- extending the summary --- */

struct deletion_interval {
    struct bytes first, last; /* the interval's keys, both inclusive */
    int64_t revision;
};

/* A decoded summary. Its keys are borrowed from the record and from the callers
 * of deletions_add(). */
struct deletion_summary {
    struct deletion_span span;
    struct deletion_interval *list;
    size_t count, capacity;
};

/* Returns false if the stored summary of deletions is missing or damaged. Call
 * deletions_fini() in either case. */
bool deletions_read(const struct state_records *r,
                    struct deletion_summary *ret);
void deletions_add(struct deletion_summary *d, struct bytes key,
                   int64_t revision);
void deletions_write(struct deletion_summary *d, struct state_records *to);
void deletions_fini(struct deletion_summary *d);

#endif
