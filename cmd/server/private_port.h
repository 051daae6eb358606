/* Keeps the client port of a plain server from undoing the modes of its mount.
 *
 * Without authentication, whoever can connect may read and write every key. A
 * server with a mount therefore admits only root and its own user at the
 * default address. That applies only to a data directory that has begun empty,
 * which a marker file records, because older stores have other clients. */
#ifndef CMD_SERVER_PRIVATE_PORT_H
#define CMD_SERVER_PRIVATE_PORT_H

#include "cmd/server/options/server_options.h"

/* Call this before the member starts: whether its data directory is to get the
 * marker. */
bool private_port_is_due(const struct server_options *o);
/* Whether the port is private while authentication is off. */
bool private_port_applies(const struct server_options *o);

#endif
