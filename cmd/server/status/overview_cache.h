/* Gives the event loop an overview, which a thread collects on demand. */
#ifndef CMD_SERVER_STATUS_OVERVIEW_CACHE_H
#define CMD_SERVER_STATUS_OVERVIEW_CACHE_H

#include "lib/base/buf.h"

struct overview_cache;

/* The arguments are those of overview_collect(), and are borrowed. */
struct overview_cache *overview_cache_new(const char *dir,
                                          const char *peer_url);
/* Waits for the thread. Accepts NULL. */
void overview_cache_free(struct overview_cache *c);

/* Appends the last overview's JSON if it is recent, and starts the next one. */
void overview_cache_read(struct overview_cache *c, struct buf *to);

#endif
