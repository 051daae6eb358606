/* Caches the cluster's overview (overview.h) for the event loop. A thread
 * collects it on demand. */
#ifndef ADMIN_STATUS_OVERVIEW_CACHE_H
#define ADMIN_STATUS_OVERVIEW_CACHE_H

#include "lib/base/buf.h"

struct overview;
struct overview_cache;

/* The arguments are those of overview_collect(), and are borrowed. */
struct overview_cache *overview_cache_new(const char *dir,
                                          const char *peer_url);
/* Waits for the thread. Accepts NULL. */
void overview_cache_free(struct overview_cache *c);

/* Appends the last overview as JSON if it is recent, and starts collecting the
 * next one. */
void overview_cache_read(struct overview_cache *c, struct buf *to);
/* Like overview_cache_read(), but returns the overview, or NULL. It is borrowed
 * until the next call. */
const struct overview *overview_cache_get(struct overview_cache *c);
/* The same for its problems, as a Prometheus metric. */
void overview_cache_metrics(struct overview_cache *c, struct buf *to);

#endif
