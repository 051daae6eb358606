/* Handles listen addresses that no network interface has yet.
 *
 * A member with mounts starts anyway and keeps trying to listen, because
 * programs need the files even if the network comes up late. A mistyped address
 * cannot be told from a late one, so a missing address is logged, and stays
 * among the member's warnings. A member without mounts exits instead, as etcd
 * does. */
#ifndef CMD_SERVER_ADDRESSES_H
#define CMD_SERVER_ADDRESSES_H

#include "cmd/server/options/server_options.h"
#include "lib/base/buf.h"
#include "lib/net/loop.h"

/* If the member has mounts, lets its listeners wait for an IP address that no
 * network interface has yet, instead of failing. Call this before the loop has
 * any listener. */
void addresses_allow_waiting(struct loop *l, const struct server_options *o);
/* Appends a warning line for each listen address that no network interface
 * has. */
void addresses_warnings(const struct loop *l, struct buf *to);

#endif
