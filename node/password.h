/* Passwords and their bcrypt hashes, in etcd's format. Both functions are slow
 * by design, 100 ms or more, so never call them on the event loop. */
#ifndef NODE_PASSWORD_H
#define NODE_PASSWORD_H

#include "lib/base/bytes.h"
#include "lib/base/must.h"
#include "lib/base/status.h"

#define PASSWORD_COST_MIN  4
#define PASSWORD_COST_MAX  31
#define PASSWORD_SIZE_MAX  72 /* bcrypt ignores further bytes */
#define PASSWORD_HASH_SIZE 61 /* with its NUL */

/* Returns ST_IO if the system has no bcrypt or no source of randomness. */
enum status password_hash(struct bytes password, int cost,
                          char ret[PASSWORD_HASH_SIZE]) MUST_USE;
/* Returns true if the password matches. If `hash` is invalid, the check takes
 * as long as for a valid hash with the given `cost`. */
bool password_is(struct bytes password, const char *hash, int cost);
/* Returns the cost of a hash, or 0 if it does not have the form of one. */
int password_cost(struct bytes known);

#endif
