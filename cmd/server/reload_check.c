#include "cmd/server/reload_check.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cmd/flags/flag_value.h"
#include "lib/base/must.h"
#include "lib/net/peer/peer_address.h"
#include "node/bootstrap/join.h"
#include "node/data_dir.h"

/* An address that the new process will listen at. */
struct place {
    char text[PEER_ADDRESSES_SIZE_MAX]; /* the URL without its scheme */
    union peer_socket_address address;  /* AF_UNIX: `text` is the path */
    bool is_shared;                     /* SO_REUSEPORT */
};

struct places {
    struct place *list;
    size_t count;
};

/* Whether a socket at `a` takes the host of `b` too.  [::] includes IPv4;
 * 0.0.0.0 leaves IPv6 to a listener that asks for it. */
static bool covers(const union peer_socket_address *a,
                   const union peer_socket_address *b)
{
    const bool is_same_family = a->any.sa_family == b->any.sa_family;
    if (a->any.sa_family == AF_INET) {
        return is_same_family &&
               (a->v4.sin_addr.s_addr == INADDR_ANY ||
                a->v4.sin_addr.s_addr == b->v4.sin_addr.s_addr);
    }
    return IN6_IS_ADDR_UNSPECIFIED(&a->v6.sin6_addr) ||
           (is_same_family &&
            IN6_ARE_ADDR_EQUAL(&a->v6.sin6_addr, &b->v6.sin6_addr) &&
            a->v6.sin6_scope_id == b->v6.sin6_scope_id);
}

static bool clash(const struct place *one, const struct place *other)
{
    const union peer_socket_address *a = &one->address;
    const union peer_socket_address *b = &other->address;
    if (a->any.sa_family == AF_UNIX || b->any.sa_family == AF_UNIX) {
        return a->any.sa_family == b->any.sa_family &&
               strcmp(one->text, other->text) == 0;
    }
    return peer_address_port(a) != 0 &&
           peer_address_port(a) == peer_address_port(b) &&
           !(one->is_shared && other->is_shared) &&
           (covers(a, b) || covers(b, a));
}

static enum status add_place(struct places *all, const struct place *place,
                             struct fault *reterr)
{
    for (size_t i = 0; i < all->count; i++) {
        if (clash(&all->list[i], place)) {
            return fault_set(reterr, ST_INVALID,
                             "cannot listen at both %s and %s",
                             all->list[i].text, place->text);
        }
    }
    all->list = xrealloc(all->list, (all->count + 1) * sizeof *all->list);
    all->list[all->count++] = *place;
    return ST_OK;
}

/* The old process may hold the port, so a port in use is no error here. */
static enum status check_address(struct loop *loop, const char *text,
                                 union peer_socket_address *ret,
                                 struct fault *reterr)
{
    struct peer_addresses parsed;
    union peer_socket_address address;
    enum status st = peer_addresses_parse(text, &parsed, reterr);
    if (st == ST_OK) {
        st = peer_address_lookup(loop, &parsed.list[0], &address, reterr);
    }
    if (st != ST_OK) {
        return st;
    }
    *ret = address;
    if (peer_address_is_any(&address)) { /* it needs no IPv6 */
        address.v4 = (struct sockaddr_in){
            .sin_family = AF_INET, .sin_port = htons(peer_address_port(ret))};
    }
    const socklen_t size = peer_address_size(&address);
    const int fd = socket(address.any.sa_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0 || (bind(fd, &address.any, size) != 0 && errno != EADDRINUSE)) {
        st = fault_sys(reterr, errno, "cannot listen at %s", text);
    }
    if (fd >= 0) {
        (void)close(fd);
    }
    return st;
}

static enum status check_urls(struct loop *loop, const char *urls,
                              bool is_shared, struct places *all,
                              struct fault *reterr)
{
    enum status st = ST_OK;
    const char *url;
    size_t size;
    while (st == ST_OK && (url = flag_value_part(&urls, &size)) != NULL) {
        char text[PEER_ADDRESSES_SIZE_MAX];
        (void)snprintf(text, sizeof text, "%.*s", (int)size, url);
        const char *scheme_end = strstr(text, "://");
        if (scheme_end == NULL) {
            continue;
        }
        struct place place = {.address.any.sa_family = AF_UNIX,
                              .is_shared = is_shared};
        (void)snprintf(place.text, sizeof place.text, "%s", scheme_end + 3);
        if (strncmp(text, "http", 4) == 0) {
            st = check_address(loop, place.text, &place.address, reterr);
        }
        if (st == ST_OK) {
            st = add_place(all, &place, reterr);
        }
    }
    return st;
}

enum status reload_check(const struct server_options *o, const char *others,
                         struct fault *reterr)
{
    if (!data_dir_is_in_use(o->data_dir)) {
        return fault_set(reterr, ST_INVALID,
                         "a reload cannot change the data directory: the "
                         "running member does not use '%s'; restart instead",
                         o->data_dir);
    }
    /* A server may run without the default client port, and a single-node
     * cluster does not listen for peers. */
    const bool has_peers =
        others != NULL ? others[0] != '\0' : o->named_cluster;
    const char *const lists[] = {
        o->client_urls_given ? o->listen_client_urls : "", o->listen_http_urls,
        o->listen_metrics_urls, has_peers ? o->listen_peer_urls : ""};
    struct places all = {.count = 0};
    struct loop *loop = NULL;
    enum status st =
        loop_new(&(struct loop_options){.spin_us = 0}, &loop, reterr);
    for (size_t i = 0; st == ST_OK && i < count_of(lists); i++) {
        const bool is_for_peers = i + 1 == count_of(lists);
        st = check_urls(loop, lists[i], o->reuse_port && !is_for_peers, &all,
                        reterr);
    }
    free(all.list);
    loop_free(loop);
    return st;
}

/* The others may trust another CA than this member does, so they are asked
 * before a certificate is refused for its issuer. */
enum status reload_check_certificates(const struct server_options *o,
                                      const struct server_tls *tls,
                                      const char *others, struct fault *reterr)
{
    const char *cluster = others != NULL ? others : o->initial_cluster;
    const bool is_auto = o->tls.peers_auto && o->tls.peers.cert_file[0] == '\0';
    if (tls->connected == NULL || is_auto ||
        !join_names_others(cluster, o->name, "")) {
        return ST_OK;
    }
    const bool connects = strstr(cluster, "=https://") != NULL ||
                          strstr(cluster, "=unixs://") != NULL;
    enum status st = ST_OK;
    if (tls->peers != NULL &&
        (strstr(o->listen_peer_urls, "https://") != NULL ||
         strstr(o->listen_peer_urls, "unixs://") != NULL)) {
        st = tls_check_shown(tls->peers, connects ? tls->connected : NULL,
                             reterr);
    }
    if (st == ST_INVALID || !connects) {
        return st;
    }
    struct fault why;
    if (tls_check_shown(tls->connected, tls->connected, &why) == ST_OK) {
        return st;
    }
    const struct peer_tls asking = {.there = tls->connected};
    return join_is_accepted(o->name, cluster, &asking)
               ? ST_OK
               : fault_set(reterr, ST_DENIED,
                           "%s; the other members refuse it or do not respond",
                           why.text);
}
