/* The client of an HTTP request, and connections that act for such a client. */
#ifndef LIB_NET_GRPC_GRPC_CLIENTS_H
#define LIB_NET_GRPC_GRPC_CLIENTS_H

#include "lib/net/grpc/grpc.h"

#define GRPC_HTTP_ADDRESS_SIZE 64

/* Like grpc_call_address(), but makes a copy that outlasts the request. */
void grpc_http_address(const struct grpc_http_request *r,
                       char ret[GRPC_HTTP_ADDRESS_SIZE]);

/* Takes a connected, non-blocking socket, and serves it without TLS as a
 * connection from that address. It never counts as root's on this machine. The
 * caller limits the number of such connections. */
void grpc_server_adopt(struct grpc_server *s, int fd, const char *address);

#endif
