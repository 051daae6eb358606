/* The keys that a command may change, known before it is applied. */
#ifndef STORE_FOOTPRINT_H
#define STORE_FOOTPRINT_H

#include "store/store.h"

/* Calls `each` for every key or range that the command may put or delete, in
 * any branch. For a lease revocation it reports the keys that are attached to
 * the lease now. An earlier, unapplied command may attach more keys, so a put
 * with a lease is reported as deleting its key too. Returns false if the keys
 * cannot be listed: the command may then change the result of any read. */
bool store_footprint(const struct store *s, struct bytes command,
                     void (*each)(void *arg, const struct kv_change *change),
                     void *arg);
/* Returns the ID of the lease that the command grants or revokes, or 0. */
int64_t store_lease_of(struct bytes command);

#endif
