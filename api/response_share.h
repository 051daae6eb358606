/* Limits the memory that one client's responses take, from when they are built
 * until they are sent (api-A12). A client is a user, or else an address.
 *
 * A read whose client holds too much waits: its result is dropped, and it is
 * submitted again once the client has received enough. A client's oldest
 * response never waits for its younger ones, so they cannot block each other.
 * A response that is too large by itself is refused. */
#ifndef API_RESPONSE_SHARE_H
#define API_RESPONSE_SHARE_H

#include "api/internal.h"

/* Call these with a successful result in c->range or c->txn, before using it.
 * False means that the call now waits or has failed. After a wait, the same
 * `done` callback gets a new result. */
bool api_share_takes_range(struct api_call *c);
bool api_share_takes_txn(struct api_call *c);

/* Records that the call holds this many bytes of a response that it has not yet
 * given to the connection. Returns false, and fails the call, if that is too
 * much. With 0 it never fails. */
bool api_share_hold(struct api_call *c, size_t bytes, bool is_txn);

void api_shares_free(struct api *a);

#endif
