/* Checks a call whose token is a lock ticket (lib/kv/lock_ticket.h). If that
 * covers the request, the keystore is not to check the caller. */
#ifndef API_AUTH_TICKET_H
#define API_AUTH_TICKET_H

#include "api/internal.h"

/* Returns the ticket's lease, or 0 if the call has no valid ticket. */
int64_t api_ticket_lease(struct api *a, const struct grpc_call *grpc);
/* Whether it only changes or deletes an existing lock record of that lease. */
bool api_ticket_covers_txn(struct api *a, const struct grpc_call *grpc,
                           const struct kv_txn_spec *t);

#endif
