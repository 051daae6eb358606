/* A listening socket, TCP or unix, and the connections that it accepts.
 *
 * As in Go, 0.0.0.0 and [::] both mean IPv4 and IPv6, or IPv4 alone on a system
 * without IPv6.  Unlike in Go, 0.0.0.0 also means IPv4 alone where an IPv6
 * address has the same port: such settings worked in keelfs 0.2.0.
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
    struct tls *tls; /* passed to on_accept(); NULL: none */
    /* Receives ownership of a non-blocking socket.  May close the listener. */
    void (*on_accept)(void *arg, int fd, struct tls *tls);
    /* Called when accepting pauses for lack of descriptors or memory.  May be
     * NULL. */
    void (*on_exhausted)(void *arg, int error);
    void *arg;
};

/* Adds a listener to the list `all`.  Returns 0, or an errno.  *ret_port is 0
 * for a unix socket. */
int listener_open(struct loop *l, const struct listener_options *options,
                  struct list *all, uint16_t *ret_port) MUST_USE;
/* Closes all listeners in the list, and removes the files of unix sockets. */
void listeners_close(struct list *all);

#endif
