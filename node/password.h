/* Passwords and their bcrypt hashes, as etcd keeps them.  Both take a tenth of
 * a second and more, by intent: never on the loop. */
#ifndef NODE_PASSWORD_H
#define NODE_PASSWORD_H

#include <stdbool.h>

#include "lib/base/bytes.h"
#include "lib/base/must.h"
#include "lib/base/status.h"

#define PASSWORD_COST_MIN  4
#define PASSWORD_COST_MAX  31
#define PASSWORD_SIZE_MAX  72 /* bcrypt looks at no more */
#define PASSWORD_HASH_SIZE 61 /* with its NUL */

/* ST_IO: the system has no bcrypt, or no randomness. */
enum status password_hash(struct bytes password, int cost,
                          char ret[PASSWORD_HASH_SIZE]) MUST_USE;
/* Takes as long for what is no hash as for one of that cost. */
bool password_is(struct bytes password, const char *hash, int cost);

#endif
