/* Checks that a member connects from an address that its certificate lists. */
#ifndef LIB_NET_PEER_PEER_PLACE_H
#define LIB_NET_PEER_PEER_PLACE_H

#include "lib/net/peer/peer_address.h"

/* As in etcd, a certificate that lists addresses or hosts must list the address
 * `from`, or a host name that resolves to it. peer_place_check() returns NULL
 * if the certificate passes without a lookup. Otherwise it looks the names up
 * on libuv's thread pool, and calls done() later unless the check is
 * canceled. */
struct peer_place;
struct peer_place *peer_place_check(
    struct loop *l, struct tls_session *tls, const struct sockaddr *from,
    void (*done)(void *arg, const struct fault *why_not), void *arg);
void peer_place_cancel(struct peer_place *p); /* accepts NULL */

#endif
