/* Revisions that a restore or a recovery has skipped (store-S45). The lost
 * cluster may have used them, so no later change gets one. Each has the state
 * of the last revision before the gap. */
#ifndef STORE_MVCC_GAPS_H
#define STORE_MVCC_GAPS_H

#include "store/store.h"

#define STORE_GAPS_RECORD "gaps"

/* The revisions after `from`, up to `to`, have no changes. */
struct store_gap {
    int64_t from, to;
    int64_t time_ns; /* the commit time of `from`, or 0 */
};

/* Raises the revision above any that a copy of this store can have reached by
 * that Unix time, and makes this durable. The store must have no other user,
 * and no other member may get its state from the log. */
enum status store_skip_revisions(struct store *s, int64_t wall_ns,
                                 struct fault *reterr) MUST_USE;
/* Returns false unless the revision was skipped. */
bool store_find_gap(const struct store *s, int64_t revision,
                    struct store_gap *ret);

/* These two do not count skipped revisions. The first returns the number of
 * revisions after `revision`, and the second the `count`th of those. */
int64_t store_revisions_after(const struct store *s, int64_t revision);
int64_t store_later_revision(const struct store *s, int64_t revision,
                             int64_t count);
/* Returns the revision that `count` others follow, or one that is no later than
 * the compact revision if the history has fewer. */
int64_t store_earlier_revision(const struct store *s, int64_t count);

#endif
