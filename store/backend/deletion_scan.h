/* The step of a flush that adds compacted deletions to their summary
 * (deletion_summary.h), which watches need in order to resume. */
#ifndef STORE_BACKEND_DELETION_SCAN_H
#define STORE_BACKEND_DELETION_SCAN_H

#include "store/backend/flush.h"

/* Returns the horizon: the oldest revision whose changes and keys a watch can
 * still read. It is below the compact revision while some compacted revisions
 * have yet to be added to the summary of deletions (deletion_summary.h). */
int64_t deletions_horizon(const struct store *s);

/* Call this when a flush begins. It sets f->summarized to
 * deletions_horizon(). */
void deletion_scan_begin(const struct store *s, struct store_flush *f);
/* Adds the deletions of the next batch of revisions to the summary of deletions
 * (deletion_summary.h). Runs in the flush's transaction, before garbage
 * collection. */
enum status deletion_scan_run(struct store_flush *f,
                              struct fault *reterr) MUST_USE;
/* Copies the flush's summary to the store, once the flush is durable. */
void deletion_scan_end(struct store *s, const struct store_flush *f);

#endif
