/* Preserves the part of HashKV (hashes.h) that a compaction removes.
 *
 * HashKV of a revision covers the versions written since the latest compaction,
 * and the older versions that are still live. A compaction at exactly that
 * revision turns some of those versions into garbage. The hash must be the same
 * before and after the compaction, and on every member, no matter when each
 * member collects its garbage. Flushes therefore hash the versions between the
 * previous and the latest compaction before they collect any of them, in slices
 * of the same size as for garbage collection. Older live versions remain, and
 * are read when the hash is requested.
 *
 * The result is a named record of the state, so every copy of the state has
 * either the versions or their hash. */
#ifndef STORE_HASH_HASH_COMPACTED_H
#define STORE_HASH_HASH_COMPACTED_H

#include "store/backend/flush.h"

struct compacted {
    int64_t from, to; /* revisions of the previous and latest compaction */
    bool is_hashed;   /* the fields below are valid */
    /* True if no key is live at `to`. `crc` then also covers the versions up to
     * `from`. */
    bool is_all;
    uint32_t crc;  /* checksum of the versions in (from, to] */
    uint64_t size; /* number of bytes hashed */
};

/* Returns the record of the latest compaction; `to` is 0 if there is no valid
 * one. */
struct compacted compacted_read(const struct state_numbers *n,
                                const struct state_local *local,
                                const struct state_records *records);
/* Records a compaction at `to` that is being applied. `from` is the previous
 * one. */
void compacted_begin(struct store *s, int64_t from, int64_t to);
/* Returns the revision up to which garbage may be collected: `revision`, or a
 * lower one while the compacted versions are not yet hashed. */
int64_t compacted_limit(const struct store *s, int64_t revision);
/* Hashes the next slice of the compacted versions. Runs in the flush's
 * transaction, before garbage collection. */
enum status compacted_run(struct store_flush *f, struct fault *reterr) MUST_USE;
/* Copies the flush's hashing progress to the store, once the flush is
 * durable. */
void compacted_end(struct store *s, const struct store_flush *f);

#endif
