/* Relays the web page's requests to the cluster, with this command's
 * credentials.
 *
 * A member's JSON gateway ignores client certificates, so the requests are
 * converted to gRPC here. Only the calls that the page makes are relayed.
 *
 * Threads: use it only on the event loop's thread. */
#ifndef CMD_CTL_UI_RELAY_H
#define CMD_CTL_UI_RELAY_H

#include "cmd/flags/args.h"
#include "lib/net/grpc/grpc.h"

/* Starts to connect to the session's endpoints. */
void relay_begin(const struct args *a);
/* Reconnects and logs in again, if needed, and sends the waiting requests. It
 * may run the event loop, so it must not be called from a callback. */
void relay_advance(void);
/* Becomes true when relay_advance() has work to do. */
extern bool relay_has_work;

/* Relays a request, whose sender the caller has authenticated. Returns false if
 * the method and path are not among those that the web page uses. */
bool relay_request(struct grpc_http_request *r, struct bytes method,
                   struct bytes path, struct bytes body);
/* Cancels a request that the browser has abandoned. */
void relay_cancel(struct grpc_http_request *r);
/* Returns true if no request is in flight. That implies that the web page is
 * closed, because an open page always has a watch. */
bool relay_is_idle(void);

#endif
