/* What a compaction takes away of HashKV (hashes.h).
 *
 * HashKV of a revision is over what was written since the latest compaction,
 * and over what is live of the time before.  A compaction at that very revision
 * moves the border, and makes garbage of versions that counted.  So that the
 * answer is the same before and after it, on every member, whenever each
 * sweeps, the flushes hash what was written between the two compactions before
 * any of it is swept: in slices, as they sweep, for as much work.  What is
 * older and live stays, and is read by who asks.
 *
 * Kept as a record of the state, which goes where the state goes: it has either
 * the versions or their hash.
 */
#ifndef STORE_HASH_HASH_COMPACTED_H
#define STORE_HASH_HASH_COMPACTED_H

#include "store/backend/flush.h"

struct compacted {
    int64_t from, to; /* the compaction before, and the latest */
    bool is_hashed;   /* the rest */
    bool is_all;      /* of what was older, too: nothing of it is live */
    uint32_t crc;     /* of the versions after from up to to, ... */
    uint64_t size;    /* ... which is of so many bytes */
};

/* The latest compaction; to: 0 when nothing is known of it. */
struct compacted compacted_read(const struct state_numbers *n,
                                const struct state_local *local,
                                const struct state_records *records);
/* A compaction is applied: from the one before to this one. */
void compacted_begin(struct store *s, int64_t from, int64_t to);
/* Up to where garbage may be swept, of what the compaction allows. */
int64_t compacted_limit(const struct store *s, int64_t revision);
/* One slice, within the flush's transaction, before it sweeps. */
enum status compacted_run(struct store_flush *f, struct fault *reterr) MUST_USE;
/* The flush is durable. */
void compacted_end(struct store *s, const struct store_flush *f);

#endif
