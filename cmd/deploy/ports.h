/* Finds this machine's ports, and tests whether other machines' ports accept
 * connections. A list of ports has a space before each HOST:PORT. */
#ifndef CMD_DEPLOY_PORTS_H
#define CMD_DEPLOY_PORTS_H

#include "admin/deploy/records.h"
#include "lib/net/loop.h"

/* Sets r->ports and r->is_member. `setting` is the setting `ports`. A port
 * without a host is at the member's address, or else at the address from which
 * this machine reaches `endpoint`. */
void ports_describe(struct loop *loop, const char *setting,
                    const char *endpoint, struct report *r);

/* A zeroed struct is idle. */
struct port_test {
    size_t pending; /* the loop is stopped when this becomes 0 */
    /* For each port, '1' if it has accepted a connection, and otherwise '0'. */
    char answers[TRIAL_PORTS_MAX + 1];

    /* The fields below are private to ports.c. */
    struct loop *loop;
    struct port_dial *dials;
    size_t count;
};

/* Ends the previous test, and connects to each port. No data is sent. */
void ports_test(struct port_test *t, struct loop *loop, struct bytes list);
void ports_end_test(struct port_test *t);

#endif
