/* Shares a server's connections among the clients' addresses (lib-N15).
 *
 * Any address may use connections that are free. Once none is, a new connection
 * takes the place of the first of these that exists:
 *
 * 1. a connection of the address that has most, if it has at least two more
 *    than the new connection's address;
 * 2. the oldest connection that has sent no request for a second, or for any
 *    time if the new connection is from root on this machine;
 * 3. for root, a place in the reserve.
 */

#include <stdlib.h>
#include <unistd.h>

#include "lib/net/grpc/grpc_server.h"
#include "lib/net/local_peer.h"
#include "lib/net/peer/peer_address.h"

#define SILENT_NS INT64_C(1000000000)
/* The key of root's connections, which count as an address of their own. */
#define ROOT_KEY 0

struct grpc_origin {
    struct hmap_node node; /* its hash identifies the address */
    struct list sockets;   /* of grpc_socket.origin_link, oldest first */
    uint32_t count;
};

static uint64_t key_of(const struct grpc_server *s, int fd)
{
    union peer_socket_address at = {0};
    socklen_t size = sizeof at;
    if (s->host.limits.connections_reserved > 0 && local_peer_is_root(fd)) {
        return ROOT_KEY;
    }
    (void)getpeername(fd, &at.any, &size); /* the client may be gone */
    return peer_address_key(&at) | 1;
}

static struct grpc_origin *find(const struct grpc_server *s, uint64_t key)
{
    struct hmap_node *node = hmap_first(&s->origins, key);
    return node != NULL ? container_of(node, struct grpc_origin, node) : NULL;
}

/* The connections that count against the address. */
static uint32_t weight(const struct grpc_server *s, const struct grpc_origin *o)
{
    const uint32_t free = o != NULL && o->node.hash == ROOT_KEY
                              ? s->host.limits.connections_reserved
                              : 0;
    return o != NULL && o->count > free ? o->count - free : 0;
}

void grpc_admission_weigh(struct grpc_socket *c)
{
    struct grpc_server *s = c->server;
    if (weight(s, c->origin) > weight(s, s->heaviest)) {
        s->heaviest = c->origin;
    }
}

static void add(struct grpc_socket *c, uint64_t key)
{
    struct grpc_server *s = c->server;
    struct grpc_origin *o = find(s, key);
    if (o == NULL) {
        o = xcalloc(1, sizeof *o);
        list_init(&o->sockets);
        hmap_insert(&s->origins, &o->node, key);
    }
    o->count++;
    c->origin = o;
    c->accepted_ns = loop_now_ns();
    list_push(&o->sockets, &c->origin_link);
    list_push(&s->silent, &c->silent_link);
    grpc_admission_weigh(c);
    grpc_session_set_origin(c->session, key, key == ROOT_KEY);
}

void grpc_admission_remove(struct grpc_socket *c)
{
    struct grpc_server *s = c->server;
    struct grpc_origin *o = c->origin;
    list_remove(&c->origin_link);
    list_remove(&c->silent_link);
    if (--o->count == 0) {
        s->heaviest = s->heaviest == o ? NULL : s->heaviest;
        hmap_remove(&s->origins, &o->node);
        free(o);
    }
}

/* Returns the connection that gives way to a new one, or NULL. */
static struct grpc_socket *find_victim(const struct grpc_server *s,
                                       uint64_t key)
{
    struct grpc_socket *silent =
        list_is_empty(&s->silent)
            ? NULL
            : container_of(s->silent.next, struct grpc_socket, silent_link);
    if (weight(s, s->heaviest) > weight(s, find(s, key)) + 1) {
        return silent != NULL && silent->origin == s->heaviest
                   ? silent
                   : container_of(s->heaviest->sockets.prev, struct grpc_socket,
                                  origin_link);
    }
    if (silent == NULL || loop_now_ns() - silent->accepted_ns >= SILENT_NS) {
        return silent;
    }
    return key == ROOT_KEY && weight(s, silent->origin) > 0 ? silent : NULL;
}

static void report(struct grpc_server *s, const char *action, int fd)
{
    union peer_socket_address at = {0};
    socklen_t size = sizeof at;
    char from[PEER_ADDRESS_TEXT_SIZE];
    (void)getpeername(fd, &at.any, &size); /* the client may be gone */
    peer_address_text(&at.any, from);
    grpc_host_report_limit(
        &s->host, GRPC_LIMIT_CONNECTIONS,
        "%s: this member has reached its limit of %u connections, which "
        "depends on ulimit -n (LimitNOFILE) and its memory; close unused "
        "connections, or use another member" GRPC_CLIENT_TEXT "%s",
        action, s->host.limits.connections_max, from);
}

void grpc_admit(const struct grpc_port *port, int fd)
{
    struct grpc_server *s = port->server;
    const struct grpc_limits *l = &s->host.limits;
    const uint64_t key = key_of(s, fd), count = s->host.counts.connections;
    struct grpc_socket *victim =
        count >= l->connections_max ? find_victim(s, key) : NULL;
    if (victim != NULL) {
        report(s, "disconnected a client to admit another", victim->fd);
        grpc_socket_close(victim);
    } else if (count >= (uint64_t)l->connections_max +
                            (key == ROOT_KEY ? l->connections_reserved : 0)) {
        report(s, "refused a client", fd);
        (void)close(fd);
        return;
    }
    add(grpc_socket_new(port, fd), key);
}

void grpc_admit_as(const struct grpc_port *port, int fd, const char *address)
{
    struct grpc_socket *c = grpc_socket_new(port, fd);
    grpc_session_set_address(c->session, address);
    add(c, hash_bytes(bytes_of(address), 0) | 1);
}
