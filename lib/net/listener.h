/* A listening socket, TCP or unix, and the connections that it accepts.
 *
 * As in Go, 0.0.0.0 and [::] both mean IPv4 and IPv6, or IPv4 alone on a system
 * without IPv6.  Unlike in Go, 0.0.0.0 means IPv4 alone if another listener has
 * an IPv6 address with the same port, because keelfs 0.2.0 accepted that.
 *
 * Threads: only the event loop may use a listener.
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
/* Like listener_open(), at the address that `address` resolves to; it ignores
 * options->at.  A name is looked up at once, so this may block.  *ret_port is
 * also 0 for a listener that waits for its address. */
enum status listener_open_address(struct loop *l,
                                  const struct peer_address *address,
                                  const struct listener_options *options,
                                  struct list *all, uint16_t *ret_port,
                                  struct fault *reterr) MUST_USE;

/* A callback that reports why a listener cannot listen yet. It is called again
 * whenever the reason changes, and with `why` NULL once listening succeeds. */
typedef void listener_report(const char *address, const char *why);
/* From now on, listener_open_address() succeeds on this loop even if the
 * machine lacks the address, or if the name does not resolve within a second.
 * Such a listener retries until it can listen. */
void listeners_allow_waiting(struct loop *l, listener_report *report);
/* From now on, a listener that is opened with a host name moves when the name
 * gets another address of this machine, and calls `report`. If the name has
 * Debian's 127.0.1.1, a listener that has TLS and a port of its own listens on
 * all addresses, because it cannot know at which one other machines arrive. Use
 * this only if the ports with TLS authenticate. */
void listeners_follow_names(struct loop *l, void (*report)(const char *address,
                                                           const char *ip));
/* Calls `visit` for each listener of the loop that waits for its address. */
void listeners_each_waiting(const struct loop *l,
                            void (*visit)(void *arg, const char *why),
                            void *arg);
/* Calls `visit` once for each IP address that the loop listens on, but that the
 * machine no longer has. The listeners work again if the address returns. */
void listeners_each_lost(const struct loop *l,
                         void (*visit)(void *arg, const char *host), void *arg);

/* Closes all listeners in the list, and removes the files of unix sockets. */
void listeners_close(struct list *all);
/* Accepts queued connections now; on_accept must not close the listeners. */
void listeners_accept(struct list *all);

#endif
