/* Resumes a watch from a revision that the history budget, but no client, has
 * compacted.
 *
 * The watcher may skip ahead to the horizon, the oldest readable revision
 * (backend/deletion_scan.h), if none of its keys changed in the skipped
 * revisions. For a live key, its mod revision shows this. For all other keys,
 * the summary of deletions does.
 *
 * Puts at exactly the start revision are still delivered. This matters because
 * etcd's Go client resumes a watch that has had no events from the revision at
 * which the watch was created, which is often the revision of the key's last
 * put. */
#ifndef STORE_WATCH_RESUME_H
#define STORE_WATCH_RESUME_H

#include "store/watch/events.h"
#include "store/watch/watcher.h"

/* Whether the watcher's next revision was compacted by the history budget, but
 * not by a client. */
bool resume_is_possible(const struct store *s, const struct watcher *w);

/* Discards the progress that resume_step() has made for this watcher. */
void resume_reset(struct watcher *w);

/* Does a bounded part of the work of resuming the watcher, and sets *ret and
 * *ret_next as changes_read() does. *ret_next stays at the watcher's next
 * revision until all of its keys are checked.
 *   ST_COMPACTED  the watcher may have missed a change
 *   ST_CORRUPT, ST_IO */
enum status resume_step(struct store *s, struct watcher *w, struct changes *ret,
                        int64_t *ret_next) MUST_USE;

#endif
