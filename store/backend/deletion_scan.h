/* The part of a flush that extends the summary of compacted deletions. */
#ifndef STORE_BACKEND_DELETION_SCAN_H
#define STORE_BACKEND_DELETION_SCAN_H

#include "store/backend/flush.h"

/* Returns the oldest revision whose changes and state may still be read for a
 * watch. It is below the compact revision until the summary has caught up. */
int64_t deletions_horizon(const struct store *s);

/* Sets f->summarized. */
void deletion_scan_begin(const struct store *s, struct store_flush *f);
/* Summarizes one slice of revisions. Runs in the flush's transaction, before
 * garbage collection. */
enum status deletion_scan_run(struct store_flush *f,
                              struct fault *reterr) MUST_USE;
/* Adopts the flush's summary, once the flush is durable. */
void deletion_scan_end(struct store *s, const struct store_flush *f);

#endif
