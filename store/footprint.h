/* The keys that a command may change, known before it is applied. */
#ifndef STORE_FOOTPRINT_H
#define STORE_FOOTPRINT_H

#include "store/store.h"

/* Calls `each` for every key or range that the command may put or delete, in
 * any branch. For a lease revocation it reports the keys that are attached now;
 * an earlier command that attaches another key counts as deleting that key too.
 * Returns false if the command may change the response to any read. */
bool store_footprint(const struct store *s, struct bytes command,
                     void (*each)(void *arg, const struct kv_change *change),
                     void *arg);

#endif
