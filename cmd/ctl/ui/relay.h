/* Relays the web page's requests to the cluster, with this command's
 * credentials.
 *
 * A member's JSON gateway ignores client certificates, so the requests are
 * converted to gRPC here. Only the calls that the page makes are relayed.
 *
 * Threads: the event loop's only. */
#ifndef CMD_CTL_UI_RELAY_H
#define CMD_CTL_UI_RELAY_H

#include "lib/net/grpc/grpc.h"

/* Starts to connect to the session's endpoints. */
void relay_begin(void);
/* Reconnects, logs in again and sends the requests that waited for either. It
 * may run the event loop, so it must not be called from a callback. */
void relay_advance(void);
/* Becomes true when relay_advance() has work to do. */
extern bool relay_has_work;

/* Takes a request, whose sender the caller has authenticated. Returns false if
 * the page has no such call. */
bool relay_request(struct grpc_http_request *r, struct bytes method,
                   struct bytes path, struct bytes body);
/* The browser has abandoned a request. */
void relay_cancel(struct grpc_http_request *r);
/* Returns true if no request is in flight. An open page has a watch. */
bool relay_is_idle(void);

#endif
