/* Tests whether this machine can open TCP connections to the three ports of
 * members that `keelfs init` or `keelfs join` has set up. */
#ifndef ADMIN_STATUS_PORTS_H
#define ADMIN_STATUS_PORTS_H

#include <stddef.h>

/* In the order of their numbers. */
enum port_kind { PORT_CLIENT, PORT_PEER, PORT_JOIN, PORT_KINDS };

struct member_ports {
    struct port {
        char address[272]; /* "host:port"; "" is not tested */
        char failure[128]; /* "" unless the test has failed */
    } of[PORT_KINDS];
};

/* Derives the addresses from the one for `keelfs join`. The client port can be
 * changed, so it is left out unless the list `client_urls` has it. */
struct member_ports ports_of(const char *join_address, const char *client_urls);
/* Tests all ports at once. It blocks for up to a few seconds. */
void ports_probe(struct member_ports *all, size_t count);
size_t ports_count_open(const struct member_ports *m);
/* Returns a text such as "client port". */
const char *port_kind_text(enum port_kind kind);

#endif
