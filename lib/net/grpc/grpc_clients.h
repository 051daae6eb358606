/* The client of an HTTP request. */
#ifndef LIB_NET_GRPC_GRPC_CLIENTS_H
#define LIB_NET_GRPC_GRPC_CLIENTS_H

#include "lib/net/grpc/grpc.h"

#define GRPC_HTTP_ADDRESS_SIZE 64

/* Like grpc_call_address(), but makes a copy that outlasts the request. */
void grpc_http_address(const struct grpc_http_request *r,
                       char ret[GRPC_HTTP_ADDRESS_SIZE]);

#endif
