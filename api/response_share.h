/* Makes calls wait for the memory of their responses (api-A12), which
 * lib/net/grpc/grpc_memory.h shares among the clients.
 *
 * A read that must wait drops its result, and is submitted again later. A write
 * waits before it is proposed. A response that is too large by itself is
 * refused. */
#ifndef API_RESPONSE_SHARE_H
#define API_RESPONSE_SHARE_H

#include "api/internal.h"

/* Call these with a successful result in c->range, c->txn or c->lease, before
 * using it. False means that the call now waits or has failed. After a wait,
 * the same `done` callback gets a new result. */
bool api_share_takes_range(struct api_call *c);
bool api_share_takes_txn(struct api_call *c);
bool api_share_takes_lease(struct api_call *c);
/* Likewise, for a slice that is gathered into one response with the others. */
bool api_share_takes_slice(struct api_call *c);

/* Like api_submit_txn(). A write that returns data first waits for memory. */
void api_share_submit_txn(struct api_call *c, void (*done)(struct kv_call *));

/* Returns false if the events must wait; claim->on_room then follows. */
bool api_share_takes_events(struct grpc_claim *claim, struct grpc_call *grpc,
                            const struct kv_event *events, size_t count);

/* Records that the call holds this many bytes of a response that it has not yet
 * given to the connection. Returns false, and fails the call, if that is too
 * much. */
bool api_share_hold(struct api_call *c, size_t bytes, bool is_txn);

#endif
