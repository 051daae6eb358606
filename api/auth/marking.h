/* Marks the keys that a user without the role root puts (lib/kv/role_keys.h).
 *
 * A put can only keep a key's attribute record or replace it, and this member's
 * copy of the record may be outdated. So the client's transaction is nested in
 * one that compares what the member has seen, and that is repeated if a
 * comparison fails. The client gets the result of its own transaction. */
#ifndef API_AUTH_MARKING_H
#define API_AUTH_MARKING_H

#include "api/internal.h"

/* Submits c->txn, as kv_txn() does. */
void api_marking_submit(struct api_call *c);

#endif
