/* Addresses of peers, and looking up their names. */
#ifndef LIB_NET_PEER_PEER_ADDRESS_H
#define LIB_NET_PEER_PEER_ADDRESS_H

#include <netdb.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <sys/un.h>

#include "lib/net/loop.h"
#include "lib/net/peer/peer.h"

/* The context of an end that no caller waits for; cut when it is long. */
void peer_why(struct fault *ret, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

union peer_socket_address {
    struct sockaddr any;
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
    struct sockaddr_un local;
};
socklen_t peer_address_size(const union peer_socket_address *a);
uint16_t peer_address_port(const union peer_socket_address *a); /* 0: none */

/* 0.0.0.0 or [::]. */
bool peer_address_is_any(const union peer_socket_address *a);
/* Whether this is an IP address that the machine does not have. A listening
 * socket gets no error when its address is removed. */
bool peer_address_is_missing(const union peer_socket_address *a);

struct peer_address {
    char host[256]; /* also the name that a certificate must have */
    char port[6];
    char path[108]; /* of a unix socket; "": none */
    char text[264]; /* for messages: "host:port", or the path */
    bool secure;    /* "https://" or "unixs://" stands before it */
};

struct peer_addresses {
    struct peer_address list[PEER_ADDRESSES_MAX];
    size_t count;
};

/* "host:port,https://[v6]:port,unix://PATH,unixs://PATH,…"; at least one.
 *
 *   ST_INVALID, ST_TOO_MANY                                                */
enum status peer_addresses_parse(const char *text, struct peer_addresses *ret,
                                 struct fault *reterr) MUST_USE;

/* One such address, or "unix:PATH".  ST_INVALID, ST_TOO_MANY */
enum status peer_address_parse(const char *text, struct peer_address *ret,
                               struct fault *reterr) MUST_USE;

/* True: it is a path, or the host is written as a number, and here it is. */
bool peer_address_is_numeric(const struct peer_address *address,
                             union peer_socket_address *ret);

/* "127.0.0.1:2380", "[::1]:2380", "/run/keelfs.sock". */
#define PEER_ADDRESS_TEXT_SIZE 112
void peer_address_text(const struct sockaddr *address,
                       char text[PEER_ADDRESS_TEXT_SIZE]);

/* Looks the name up now and waits for it: where to listen.  That
 * is its first IPv4 address, if any, as in etcd, whose clients ask 127.0.0.1.
 */
enum status peer_address_lookup(struct loop *l,
                                const struct peer_address *address,
                                union peer_socket_address *ret,
                                struct fault *reterr) MUST_USE;

#define PEER_LOOKUP_MAX 8 /* addresses of one name */
/* For uv_getaddrinfo(); and its result, which this frees: how many addresses
 * were written.  0: none, and *reterr says why. */
extern const struct addrinfo peer_lookup_hints;
size_t peer_lookup_result(const char *host, int error, struct addrinfo *list,
                          union peer_socket_address ret[PEER_LOOKUP_MAX],
                          struct fault *reterr);

/* Returns a hash that is equal for connections from one machine: of its IPv4
 * address, or of its IPv6 address. All unix sockets have the same. */
uint64_t peer_address_key(const union peer_socket_address *a);

#endif
