/* Listen addresses that the machine does not have yet.
 *
 * A member with mounts starts without them, because programs need the files
 * even if the network is late.  A mistyped address looks the same, so it is
 * logged, and listed among the member's warnings for as long as it is missing.
 * A member without mounts exits instead, as etcd does. */
#ifndef CMD_SERVER_ADDRESSES_H
#define CMD_SERVER_ADDRESSES_H

#include "cmd/server/options/server_options.h"
#include "lib/base/buf.h"
#include "lib/net/loop.h"

/* Call this before the loop has any listener. */
void addresses_allow_waiting(struct loop *l, const struct server_options *o);
/* Appends a line for each missing address. */
void addresses_warnings(const struct loop *l, struct buf *to);

#endif
