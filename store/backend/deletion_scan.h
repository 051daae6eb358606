/* The part of a flush that extends the summary of compacted deletions. */
#ifndef STORE_BACKEND_DELETION_SCAN_H
#define STORE_BACKEND_DELETION_SCAN_H

#include "store/backend/flush.h"

/* The oldest revision whose changes and state may still be read for a watch.
 * It trails the compact revision until the summary has caught up. */
int64_t deletions_horizon(const struct store *s);

/* Sets f->summarized. */
void deletion_scan_begin(const struct store *s, struct store_flush *f);
/* One slice, within the flush's transaction, before garbage is collected. */
enum status deletion_scan_run(struct store_flush *f,
                              struct fault *reterr) MUST_USE;
/* The flush is durable. */
void deletion_scan_end(struct store *s, const struct store_flush *f);

#endif
