/* Warns of the closed ports and unusable addresses between a joining machine
 * and the members, each once. */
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
    /* A member's address that this machine cannot use, and why; or "". */
    struct fault unusable;
    /* The members that have an open port, that have `needed`'s kind of port
     * open, and whose client port could be tested. */
    size_t running, usable, tested;
    /* The running members that have yet to publish their client URL, as after a
     * move. That needs a quorum. */
    size_t unpublished;
};

void firewall_init(struct firewall *f, const struct provision *i,
                   const char *contact);
void firewall_fini(struct firewall *f);
/* Tests the members' ports from this machine. */
void firewall_check_outgoing(struct firewall *f);
/* Repeats that, and ends the process if it explains why the service is not
 * ready. */
void firewall_fail_if_blocked(struct firewall *f);
/* Ends the process if this mount-only machine reaches no client port. One that
 * has joined earlier may wait for a cluster that is down or moving. */
void firewall_fail_if_unmountable(struct firewall *f);
/* Asks the contact to test this member's ports. Unless the server is known to
 * listen, a closed port counts only beside an open one. */
void firewall_check_incoming(struct firewall *f, bool listens);
/* Names the port at which the data must arrive, unless the cause is known. */
void firewall_explain_silence(struct firewall *f);

#endif
