/* Has other members try the public address of a member that is behind NAT. */
#ifndef CMD_SETUP_NAT_CHECK_H
#define CMD_SETUP_NAT_CHECK_H

#include "cmd/setup/provision.h"

/* Call this if the member at `contact` sees this machine's requests come from
 * the other address `seen`. `request` is the request to join. If the member can
 * connect to this machine only at `seen`, that becomes its address. If it can
 * at neither, the process ends, and the token stays unused. */
void nat_check(struct provision *i, const char *contact, const char *seen,
               const struct buf *request);

/* Ends the process unless a member among `others`, a list of enrollment
 * addresses, reaches this machine at its new address and client port. */
void nat_check_move(const struct machine *m, const struct member_address *a,
                    int64_t port, const char *others);

#endif
