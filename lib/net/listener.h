/* A listening socket, TCP or unix, and the connections that it accepts.
 *
 * Threads: all of it belongs to the loop.
 */
#ifndef LIB_NET_LISTENER_H
#define LIB_NET_LISTENER_H

#include "lib/net/peer/peer_address.h"
#include "lib/net/tls/tls.h"

struct listener_options {
    union peer_socket_address at;
    bool reuse_port;
    struct tls *tls; /* passed on; NULL: none */
    /* Takes the socket, which does not block.  May close the listener. */
    void (*on_accept)(void *arg, int fd, struct tls *tls);
    void *arg;
};

/* Adds a listener to the list `all`.  Returns 0, or an errno.  *ret_port is 0
 * for a unix socket. */
int listener_open(struct loop *l, const struct listener_options *options,
                  struct list *all, uint16_t *ret_port) MUST_USE;
/* Also removes the files of unix sockets. */
void listeners_close(struct list *all);

#endif
