/* An outgoing byte stream: dialing, TLS, reading and buffered writing.
 *
 * Threads: all of it belongs to the loop.
 */
#ifndef LIB_NET_CONNECTION_H
#define LIB_NET_CONNECTION_H

#include "lib/net/dial.h"
#include "lib/net/tls/tls.h"

enum connection_state {
    CONNECTION_DIALING,
    CONNECTION_HANDSHAKE, /* of TLS */
    CONNECTION_OPEN
};

struct connection;
/* Callbacks come from the loop only, and may close the connection. */
struct connection_options {
    const struct peer_address *address;
    const union peer_socket_address *at; /* what it resolved to; may be NULL */
    struct tls *tls;                     /* NULL: none */
    void (*on_open)(void *arg);
    /* Borrowed; empty when only TLS's own bytes arrived. */
    void (*on_data)(void *arg, struct bytes data);
    void (*on_sent)(void *arg); /* `unsent` became empty; may be NULL */
    /* The last callback.  why NULL: the other side closed it. */
    void (*on_end)(void *arg, const char *why);
    void *arg;
};

struct connection {
    enum connection_state state; /* stays as it is at the end */
    struct dial dial;
    struct buf unsent;
    int first_byte;         /* that arrived, before TLS; -1: none */
    int error;              /* errno that ended it; 0: none */
    enum status tls_status; /* that ended it; ST_OK: none */
    enum tls_refusal tls_refusal;

    /* Private. */
    struct connection_options options;
    struct tls_session *tls;
    struct buf plain;
    struct loop_poll *poll; /* of fd; NULL: no socket */
    int fd;
    bool in_callback, is_closed;
};

struct connection *connection_open(struct loop *l,
                                   const struct connection_options *options);
/* The first byte that arrived is that of a TLS record. */
bool connection_heard_tls(const struct connection *c);
/* Copies what the socket does not take at once.  Only after on_open(). */
void connection_write(struct connection *c, struct bytes data);
/* At once, without another callback; frees.  NULL is fine. */
void connection_close(struct connection *c);

#endif
