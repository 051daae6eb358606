/* The history budget in the replicated state: its record and its command.
 * node/replica/budget.c decides when to compact. */
#ifndef STORE_BUDGET_H
#define STORE_BUDGET_H

#include "lib/kv/budget.h"
#include "store/store.h"

#define STORE_BUDGET_RECORD "budget"
#define STORE_BUDGET_FORMAT 3

struct store_budget {
    enum kv_budget_mode mode; /* UNSET in data from older releases or etcd */
    int64_t min_age_s;
    /* `compacted` is the revision up to which the history budget last
     * compacted. `requested` is the highest revision up to which any client had
     * requested a compaction at that time. */
    int64_t compacted, requested;
};
/* Returns the stored budget. If its record is malformed, the mode is OFF. */
struct store_budget store_budget(const struct store *s);

/* These values are stored in the Raft log, so they must not change. */
enum store_budget_op {
    STORE_BUDGET_SET,
    STORE_BUDGET_DEFAULT, /* like SET, but only if the mode is still unset */
    /* Compacts up to `revision`. change.min_age_s is the minimum age of history
     * that the proposing member assumed when it chose that revision. Because a
     * lagging member may assume outdated settings, this fails with ST_BUSY if
     * the budget is now off or has a higher minimum age. */
    STORE_BUDGET_COMPACT
};
struct store_budget_command {
    enum store_budget_op op;
    struct kv_budget_change change;
    int64_t revision; /* used only by STORE_BUDGET_COMPACT */
};
void store_encode_budget(const struct store_stamp *stamp,
                         const struct store_budget_command *c, struct buf *to);

/* Called by apply.c. If it returns ST_OK for STORE_BUDGET_COMPACT, the caller
 * must then perform the compaction. */
enum status budget_apply(struct store *s,
                         const struct store_budget_command *c) MUST_USE;
/* Handles a client's request to compact a revision that is already compacted.
 * Returns ST_COMPACTED if an earlier client request had compacted that far.
 * Returns ST_OK if only the history budget had, so that a client that deletes
 * keys and then compacts gets no unexpected error. */
enum status budget_apply_overtaken(struct store *s, int64_t revision) MUST_USE;

/* Returns what the compact revision would be if the budget had never
 * compacted. */
int64_t budget_requested_revision(const struct store *s);

/* The bytes in the file that compacting all history would free. Memtables are
 * not included. */
struct store_history_bytes {
    uint64_t rows;   /* exact size of old versions and lists of changes */
    uint64_t chunks; /* estimated size of the chunks of old large values */
};
/* Returns false if the size of the history is not yet known; the next flushes
 * will measure it. Chunks that are negligible beside both the quota and `limit`
 * are not measured. */
bool store_history_bytes(struct store *s, uint64_t limit,
                         struct store_history_bytes *ret);

/* The bytes of all versions without the chunks of large values. A flush copies
 * these when it changes or deletes keys. */
uint64_t store_version_bytes(const struct store *s);

/* Returns the free space that store_check_room() requires for the
 * transaction. */
uint64_t store_txn_room(const struct store *s, const struct kv_txn_spec *txn);
/* The free space that granting a lease requires. */
#define STORE_LEASE_ROOM 64u
/* Returns a revision's commit time (Unix), or 0 if it is unknown or
 * compacted. */
int64_t store_revision_time_ns(const struct store *s, int64_t revision);

struct store_age {
    int64_t now_ns, wall_ns; /* the monotonic clock, and Unix time */
    int64_t age_ns;
};
/* Call this regularly, for store_aged_revision(). */
void store_note_time(struct store *s, const struct store_age *age);
/* Returns a revision up to which the history is at least age_ns old, or 0. It
 * is the newest such revision unless a clock was wrong. */
int64_t store_aged_revision(const struct store *s, const struct store_age *age);

#endif
