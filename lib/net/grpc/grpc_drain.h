/* Slow links during grpc_server_drain(). */
#ifndef LIB_NET_GRPC_GRPC_DRAIN_H
#define LIB_NET_GRPC_GRPC_DRAIN_H

#include "lib/net/grpc/grpc.h"

/* Whether the outcome of a request is on its way to a client that is reading.
 * The kernel may hold seconds of a download ahead of it. If the socket closed
 * now, the client could not know whether its write was committed. */
bool grpc_server_is_delivering(const struct grpc_server *s);

#endif
