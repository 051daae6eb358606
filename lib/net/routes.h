/* The addresses through which this machine reaches members that it does not
 * contact at their advertised addresses, because of NAT. Each dial looks its
 * target up here. TLS still verifies the advertised host.
 *
 * The file has a line "ADVERTISED ACTUAL" for each such member. Both are the
 * HOST:PORT of its last port, and the two ports before it are mapped too.
 *
 * Threads: any. */
#ifndef LIB_NET_ROUTES_H
#define LIB_NET_ROUTES_H

#include "lib/base/buf.h"
#include "lib/net/peer/peer_address.h"

#define ROUTES_FILE "routes"

/* Makes this process use the file in `dir`. */
void routes_use(const char *dir);
/* Like routes_use(), unless the process has a file already. */
void routes_use_by_default(const char *dir);
/* Returns false, and leaves *ret alone, if no route applies. */
bool routes_find(const struct peer_address *to, struct peer_address *ret);

/* Splits the next line off a file's text. Returns false at the end. */
bool routes_next(char **text, const char **ret_advertised,
                 const char **ret_actual);

#endif
