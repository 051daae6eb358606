#include "cmd/reload_check.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cmd/flag_value.h"
#include "net/peer_address.h"
#include "node/data_dir.h"
#include "node/join.h"

/* The old process may hold the port, so a port in use is no error here. */
static enum status check_address(struct loop *loop, const char *text,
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
    const socklen_t size = address.any.sa_family == AF_INET ? sizeof address.v4
                                                            : sizeof address.v6;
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
                              struct fault *reterr)
{
    enum status st = ST_OK;
    const char *url;
    size_t size;
    while (st == ST_OK && (url = flag_value_part(&urls, &size)) != NULL) {
        char text[PEER_ADDRESSES_SIZE_MAX];
        (void)snprintf(text, sizeof text, "%.*s", (int)size, url);
        const char *scheme_end = strstr(text, "://");
        if (strncmp(text, "http", 4) == 0 && scheme_end != NULL) {
            st = check_address(loop, scheme_end + 3, reterr);
        }
    }
    return st;
}

enum status reload_check(const struct server_options *o, struct fault *reterr)
{
    if (!data_dir_is_in_use(o->data_dir)) {
        return fault_set(reterr, ST_INVALID,
                         "a reload cannot change the data directory: the "
                         "running member does not use '%s'; restart instead",
                         o->data_dir);
    }
    /* A server may run without the default client port, and a single-node
     * cluster does not listen for peers. */
    const char *const lists[] = {
        o->client_urls_given ? o->listen_client_urls : "", o->listen_http_urls,
        o->listen_metrics_urls, o->named_cluster ? o->listen_peer_urls : ""};
    struct loop *loop = NULL;
    enum status st =
        loop_new(&(struct loop_options){.spin_us = 0}, &loop, reterr);
    for (size_t i = 0; st == ST_OK && i < count_of(lists); i++) {
        st = check_urls(loop, lists[i], reterr);
    }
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
    const bool connects = strstr(cluster, "=https://") != NULL;
    enum status st = ST_OK;
    if (tls->peers != NULL && strstr(o->listen_peer_urls, "https://") != NULL) {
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
