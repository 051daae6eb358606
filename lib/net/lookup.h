/* Runs peer_address_lookup() in a thread of its own. Unlike with libuv's
 * lookups, the caller can wait for a limited time without running its loop, and
 * can free the loop while a name server does not respond. */
#ifndef LIB_NET_LOOKUP_H
#define LIB_NET_LOOKUP_H

#include "lib/net/peer/peer_address.h"

struct lookup;

/* If `preferred` is among the name's addresses, it is the result. It may be
 * NULL. */
struct lookup *lookup_start(const struct peer_address *address,
                            const union peer_socket_address *preferred);
/* Waits a limited time for the lookup, and returns true if it has ended. It
 * returns true only once. */
bool lookup_wait(struct lookup *l, int64_t wait_ms);
/* Call this only after lookup_wait() has returned true. */
enum status lookup_result(const struct lookup *l,
                          union peer_socket_address *ret,
                          struct fault *reterr) MUST_USE;
/* Does not wait for the thread.  Accepts NULL. */
void lookup_free(struct lookup *l);

/* Runs a whole lookup, unless the address is numeric. */
enum status lookup_now(const struct peer_address *address, int64_t wait_ms,
                       union peer_socket_address *ret,
                       struct fault *reterr) MUST_USE;
/* Writes the IP address without its port, or "". */
void lookup_write_ip(const union peer_socket_address *at, char ret[NI_MAXHOST]);
/* Whether `at`, to which `host` resolves, only stands for "this machine". */
bool lookup_is_placeholder(const char *host,
                           const union peer_socket_address *at);

#endif
