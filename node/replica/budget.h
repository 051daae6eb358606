/* The history budget of one member: when it compacts, and which writes wait.
 *
 * Every member compares its own pages in use with its own quota and proposes
 * compactions itself, so the smallest quota decides and a leader change loses
 * nothing.  One step compacts the oldest quarter of the revisions; the next is
 * considered once its garbage is swept.  Steps continue until the history has
 * shrunk to its allowance in bytes, however little each of them frees.  A write
 * that does not fit waits while steps can still free space, so no burst is too
 * fast.
 */
#ifndef NODE_REPLICA_BUDGET_H
#define NODE_REPLICA_BUDGET_H

#include "lib/kv/admin.h"
#include "store/budget.h"

struct replica;
struct pending;

struct budget {
    struct admin_budget call; /* the member's own; in flight when `out` */
    struct store_budget_command command;
    bool out;
    bool due;         /* a tick has passed */
    bool flags_set;   /* the cluster has what the member's flags say */
    int64_t retry_ns; /* no call of its own before then */

    /* Measured each tick; 0 while the store is far from full, or unmeasured. */
    uint64_t live_bytes, history_bytes; /* both without the memtables */
    uint64_t excess_bytes; /* of the estimate, seen when there was no history */

    /* The latest compaction whose garbage is gone, and since when. */
    int64_t settled_revision, settled_ns;
    bool stuck;             /* a step is due, but nothing may be compacted */
    int64_t stuck_revision; /* the store's revision then */

    /* Of the first write in pending.waiting. */
    uint64_t wait_room;
    int64_t wait_revision; /* this round of steps ends there */
    unsigned wait_rounds;
    bool must_wait; /* from replica_no_room() to replica_refuse() */
    bool exhausted; /* in this turn writes are refused, not delayed */

    int64_t warned_ns; /* 0: not since the use was low */
    int64_t oldest_revision, oldest_ns;
};

/* In each turn, before writes are proposed. */
void replica_watch_budget(struct replica *r);
/* The first entry of that term has been applied. */
void replica_budget_term_began(struct replica *r, uint64_t term);
void replica_encode_budget(struct replica *r, const struct store_stamp *stamp,
                           const struct pending *p);

/* The quota or an alarm leaves no space for a write of `room` bytes.  The
 * caller passes that write to replica_refuse() next. */
void replica_no_room(struct replica *r, uint64_t room);
/* Ends a queued write with st, unless it is to wait for space. */
void replica_refuse(struct replica *r, struct pending *p, enum status st);

struct kv_history replica_history(struct replica *r,
                                  const struct store_stats *stats);

#endif
