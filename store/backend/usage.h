/* Estimates how many of the store's bytes are history (store_history_bytes()).
 *
 * LMDB reports the size of the databases `history` and `events`. But the chunks
 * of large values, old and current alike, are all in the database `leases`. To
 * tell how much of that database is current data rather than history, flushes
 * add up the bytes that the live keys have there. This "survey" visits every
 * key once, a slice per flush, and afterwards the sum is adjusted for each key
 * that a flush writes. The sum is kept only in memory. */
#ifndef STORE_BACKEND_USAGE_H
#define STORE_BACKEND_USAGE_H

#include "lib/base/buf.h"
#include "lib/base/fault.h"
#include "store/backend/version.h"

struct store;
struct store_flush;

struct survey {
    enum { SURVEY_OFF, SURVEY_RUNNING, SURVEY_DONE } phase;
    /* While the survey runs: the first key that is not counted yet. */
    struct buf next;
    /* The bytes that the keys counted so far occupy in the database
     * `leases`. */
    uint64_t live_bytes;
};

void survey_copy(struct survey *to, const struct survey *from);
/* Adjusts live_bytes when a flush replaces the key's live version `old` by
 * `now`. Either may be NULL. */
void survey_replace(struct store_flush *f, struct bytes key,
                    const struct version *old, const struct version *now);
/* Adds the sizes of the next batch of keys to live_bytes. Runs in the flush's
 * transaction, after its keys are written. */
enum status survey_run(struct store_flush *f, struct fault *reterr) MUST_USE;

/* The bytes in the file of old versions, tombstones and lists of changes. */
uint64_t usage_history_rows(const struct store *s);

#endif
