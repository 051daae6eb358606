/* Whether a member connects from where its certificate says it is. */
#ifndef LIB_NET_PEER_PEER_PLACE_H
#define LIB_NET_PEER_PEER_PLACE_H

#include "lib/net/peer/peer_address.h"

/* As etcd: a certificate that names addresses or hosts has to name this
 * address, or a host that has it.  NULL: it does.  Else names are looked up on
 * libuv's pool, and done() comes later, unless it is cancelled. */
struct peer_place;
struct peer_place *peer_place_check(
    struct loop *l, struct tls_session *tls, const struct sockaddr *from,
    void (*done)(void *arg, const struct fault *why_not), void *arg);
void peer_place_cancel(struct peer_place *p); /* NULL is fine */

#endif
