/* Warns of the closed ports between a joining machine and the members, each
 * once. */
#ifndef CMD_SETUP_FIREWALL_H
#define CMD_SETUP_FIREWALL_H

#include "cmd/setup/provision.h"

struct firewall {
    const struct provision *provision;
    const char
        *contact;   /* the member that admitted this machine; NULL: no checks */
    struct buf own; /* this member's address for joins; "" on a mount */
    struct buf named; /* the addresses that have had their warning, as fields */
    /* A member's port that the service needs and that was closed, or "". */
    char needed[272];
};

void firewall_init(struct firewall *f, const struct provision *i,
                   const char *contact);
void firewall_fini(struct firewall *f);
/* Tests the members' ports from this machine. */
void firewall_check_outgoing(struct firewall *f);
/* Asks the contact to test this member's ports. Unless the server is known to
 * listen, a closed port counts only beside an open one. */
void firewall_check_incoming(struct firewall *f, bool listens);
/* Names the port at which the data must arrive, unless the cause is known. */
void firewall_explain_silence(struct firewall *f);

#endif
