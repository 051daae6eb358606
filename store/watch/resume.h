/* Resuming a watch from a revision that only the history budget has compacted.
 *
 * The watcher may skip to the horizon (backend/deletion_scan.h) if none of its
 * keys changed before that revision.  The live keys show their own last change,
 * and the summary of deletions covers all other keys.
 *
 * Puts at exactly the start revision are still delivered.  etcd's Go client
 * resumes a watch without events from the revision at which it was created,
 * which is often that of the key's last put. */
#ifndef STORE_WATCH_RESUME_H
#define STORE_WATCH_RESUME_H

#include "store/watch/events.h"
#include "store/watch/watcher.h"

/* Whether the watcher's next revision is compacted, but only by the budget. */
bool resume_is_possible(const struct store *s, const struct watcher *w);

/* Discards the progress of a check. */
void resume_reset(struct watcher *w);

/* Runs one bounded step, with the results of changes_read(). *ret_next stays at
 * the watcher's next revision until all of its keys are checked.
 *   ST_COMPACTED  the watcher may have missed a change
 *   ST_CORRUPT, ST_IO */
enum status resume_step(struct store *s, struct watcher *w, struct changes *ret,
                        int64_t *ret_next) MUST_USE;

#endif
