/* Tells an address that cannot work from a closed port. Addresses are HOST:PORT
 * as members advertise them, and `members` is a list of them with commas. The
 * functions may block for a few seconds to look names up. */
#ifndef ADMIN_STATUS_ADDRESS_FAULT_H
#define ADMIN_STATUS_ADDRESS_FAULT_H

#include "lib/net/peer/peer_address.h"

/* Returns the address that this machine dials for `address`. */
struct peer_address address_dialed(const char *address);
/* Returns why this machine cannot use another member's address, such as "this
 * machine has no route to it", or NULL. Call it after a connection failed. */
const char *address_fault(const char *address, const char *members);
/* Whether one of the addresses is a public IP address, as it is written. */
bool address_has_public(const char *addresses);
/* Whether the address is private, while that of one of `others` is public. */
bool address_is_private_for(const char *address, const char *others);
/* Whether this machine's own address leads to an IP address that it lacks. If
 * so, *ret is that one. */
bool address_is_gone(const char *address, char ret[NI_MAXHOST]);

#endif
