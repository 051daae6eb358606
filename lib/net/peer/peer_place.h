/* Checks that a member connects from an address that its certificate lists. */
#ifndef LIB_NET_PEER_PEER_PLACE_H
#define LIB_NET_PEER_PEER_PLACE_H

#include "lib/net/peer/peer_address.h"

/* As in etcd, a certificate that lists addresses or hosts must list `from`, or
 * a host that resolves to it.  Returns NULL if the certificate passes without a
 * lookup.  Otherwise the names are looked up on libuv's thread pool, and done()
 * is called later unless the check is canceled. */
struct peer_place;
struct peer_place *peer_place_check(
    struct loop *l, struct tls_session *tls, const struct sockaddr *from,
    void (*done)(void *arg, const struct fault *why_not), void *arg);
void peer_place_cancel(struct peer_place *p); /* NULL is fine */

#endif
