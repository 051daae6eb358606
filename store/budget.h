/* The history budget in the replicated state: its record and its command.
 * node/replica/budget.c decides when to compact. */
#ifndef STORE_BUDGET_H
#define STORE_BUDGET_H

#include "lib/kv/budget.h"
#include "store/store.h"

#define STORE_BUDGET_RECORD "budget"
#define STORE_BUDGET_FORMAT 3

struct store_budget {
    enum kv_budget_mode mode; /* UNSET in data of earlier releases and etcd */
    int64_t min_age_s;
    /* Where the budget compacted last, and the compact revision that clients
     * had asked for until then. */
    int64_t compacted, requested;
};
/* A record that cannot be read means "off". */
struct store_budget store_budget(const struct store *s);

/* The numbers are in the log. */
enum store_budget_op {
    STORE_BUDGET_SET,
    STORE_BUDGET_DEFAULT, /* SET, unless the mode has been set */
    /* A compaction that was chosen under change.min_age_s.  It does nothing
     * (ST_BUSY) if the budget is off or keeps more by now: its proposer may lag
     * behind the change. */
    STORE_BUDGET_COMPACT
};
struct store_budget_command {
    enum store_budget_op op;
    struct kv_budget_change change;
    int64_t revision; /* COMPACT */
};
void store_encode_budget(const struct store_stamp *stamp,
                         const struct store_budget_command *c, struct buf *to);

/* For apply.c.  ST_OK for COMPACT means that the compaction must follow. */
enum status budget_apply(struct store *s,
                         const struct store_budget_command *c) MUST_USE;
/* A client compacts what is compacted already: ST_OK if only the budget was
 * there first, so that "delete, then compact" still works; else ST_COMPACTED.
 */
enum status budget_apply_overtaken(struct store *s, int64_t revision) MUST_USE;

/* The compact revision if the budget had never compacted. */
int64_t budget_requested_revision(const struct store *s);

/* What compacting all history would free in the file; memtables not included.
 */
struct store_history_bytes {
    uint64_t rows;   /* old versions and lists of changes: exact */
    uint64_t chunks; /* parts of old large values: an estimate */
};
/* False: it is not yet known, and flushes are needed to find out. */
bool store_history_bytes(struct store *s, struct store_history_bytes *ret);

/* The bytes that store_check_room() wants free for the transaction. */
uint64_t store_txn_room(const struct kv_txn_spec *txn);
/* Likewise for a lease. */
#define STORE_LEASE_ROOM 64u
/* The commit time of a revision, Unix; 0: unknown, or compacted. */
int64_t store_revision_time_ns(const struct store *s, int64_t revision);

#endif
