#include "cmd/server/reload_check.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "cmd/flags/flag_value.h"
#include "cmd/server/handover.h"
#include "lib/base/dir.h"
#include "lib/base/log.h"
#include "lib/base/must.h"
#include "lib/net/peer/peer_address.h"
#include "node/bootstrap/join.h"
#include "node/data_dir.h"

/* An address on which the new process will listen. */
struct binding {
    char text[PEER_ADDRESSES_SIZE_MAX]; /* the URL without its scheme */
    union peer_socket_address address;  /* for AF_UNIX, `text` is the path */
    bool is_shared;                     /* the listener uses SO_REUSEPORT */
};

struct bindings {
    struct binding *list;
    size_t count;
};

/* Returns true if binding to `a` also binds the IP address of `b`; ports are
 * ignored. [::] includes IPv4, but 0.0.0.0 does not include IPv6. */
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

static bool clash(const struct binding *one, const struct binding *other)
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

/* Adds a listen address to `all`, or fails if it conflicts with one that is
 * there. An exact duplicate of an entry at index `first` or later is the same
 * listener, and is skipped. */
static enum status add_binding(struct bindings *all, size_t first,
                               const struct binding *binding,
                               struct fault *reterr)
{
    for (size_t i = 0; i < all->count; i++) {
        if (i >= first && strcmp(all->list[i].text, binding->text) == 0) {
            return ST_OK;
        }
        if (clash(&all->list[i], binding)) {
            return fault_set(
                reterr, ST_INVALID,
                "cannot listen on both %s and %s: the addresses overlap; give "
                "one of them a different port, or remove it",
                all->list[i].text, binding->text);
        }
    }
    all->list = xrealloc(all->list, (all->count + 1) * sizeof *all->list);
    all->list[all->count++] = *binding;
    return ST_OK;
}

/* --- addresses that are in use --- */

/* Returns 1 if the old process has this socket open, 0 if not, and -1 if that
 * is unknown. */
static int old_process_has(const char *inode)
{
    char path[64], wanted[64], target[64];
    (void)snprintf(path, sizeof path, "/proc/%ld/fd",
                   (long)handover_old_process());
    const int size = snprintf(wanted, sizeof wanted, "socket:[%s]", inode);
    scoped_dir all = dir_open(path);
    int has = -1;
    for (const char *entry; has != 1 && (entry = dir_next(&all)) != NULL;) {
        const ssize_t got = readlinkat(all.fd, entry, target, sizeof target);
        if (got > 0) {
            has = got == size && memcmp(target, wanted, (size_t)size) == 0;
        }
    }
    return has;
}

/* Parses a line of /proc/net/tcp or tcp6 (proc_net(5)). Returns false if the
 * socket is not listening. */
static bool read_listener(const char *line, union peer_socket_address *ret,
                          char ret_inode[24])
{
    char host[33], port[5], state[3];
    if (sscanf(line, "%*s %32[0-9A-F]:%4s %*s %2s %*s %*s %*s %*s %*s %23s",
               host, port, state, ret_inode) != 4 ||
        strtoul(state, NULL, 16) != TCP_LISTEN) {
        return false;
    }
    /* The kernel prints each word in host byte order. */
    uint32_t words[4] = {0};
    for (size_t i = 0; i < strlen(host) / 8; i++) {
        char digits[9] = "";
        memcpy(digits, host + 8 * i, 8);
        words[i] = (uint32_t)strtoul(digits, NULL, 16);
    }
    const in_port_t number = htons((uint16_t)strtoul(port, NULL, 16));
    if (strlen(host) == 8) {
        ret->v4 = (struct sockaddr_in){.sin_family = AF_INET,
                                       .sin_port = number,
                                       .sin_addr.s_addr = words[0]};
    } else {
        ret->v6 =
            (struct sockaddr_in6){.sin6_family = AF_INET6, .sin6_port = number};
        memcpy(&ret->v6.sin6_addr, words, sizeof words);
    }
    return true;
}

/* Returns true if a process other than the old or new server holds the address,
 * so that the address will stay in use after the old process has closed its
 * listeners. Returns false if /proc is unreadable. */
static bool is_held_by_third(union peer_socket_address wanted)
{
    static const char *const tables[] = {"/proc/self/net/tcp",
                                         "/proc/self/net/tcp6"};
    bool is_known = false, is_released = false, has_old = false,
         has_third = false;
    if (wanted.any.sa_family == AF_INET6) {
        wanted.v6.sin6_scope_id = 0; /* /proc/net/tcp6 shows no scope IDs */
    }
    for (size_t i = 0; i < count_of(tables); i++) {
        char line[256], inode[24];
        union peer_socket_address held;
        FILE *f = fopen(tables[i], "re");
        is_known |= f != NULL;
        while (f != NULL && fgets(line, sizeof line, f) != NULL) {
            if (read_listener(line, &held, inode) &&
                peer_address_port(&held) == peer_address_port(&wanted) &&
                (covers(&held, &wanted) || covers(&wanted, &held))) {
                const bool is_old = old_process_has(inode) != 0;
                is_released |= is_old && covers(&held, &wanted);
                has_old |= is_old;
                has_third |= !is_old;
            }
        }
        if (f != NULL) {
            (void)fclose(f);
        }
    }
    return is_known && !is_released && (has_third || !has_old);
}

static enum status refuse_held(const char *text, struct fault *reterr)
{
    return fault_set(
        reterr, ST_BUSY,
        "cannot listen on %s: the address is already in use by another process",
        text);
}

static enum status check_path(const char *path, struct fault *reterr)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    if (strlen(path) >= sizeof address.sun_path) {
        return fault_sys(reterr, ENAMETOOLONG, "cannot listen on %s", path);
    }
    (void)stpcpy(address.sun_path, path);
    const struct sockaddr *any = (const struct sockaddr *)&address;
    const int fd =
        socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    struct stat info;
    struct ucred holder;
    socklen_t size = sizeof holder;
    enum status st = ST_OK;
    if (fd >= 0 && bind(fd, any, sizeof address) == 0) {
        (void)unlink(path);
    } else if (errno != EADDRINUSE) {
        st = fault_sys(reterr, errno, "cannot listen on %s", path);
    } else if (lstat(path, &info) == 0 && !S_ISSOCK(info.st_mode)) {
        st = fault_sys(reterr, EEXIST, "cannot listen on %s", path);
    } else if (connect(fd, any, sizeof address) == 0 &&
               getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &holder, &size) == 0 &&
               holder.pid != handover_old_process()) {
        st = refuse_held(path, reterr);
    }
    if (fd >= 0) {
        (void)close(fd);
    }
    return st;
}

/* Resolves binding->text into binding->address, and checks that the new process
 * will be able to listen there. */
static enum status check_address(struct loop *loop, struct binding *binding,
                                 struct fault *reterr)
{
    const char *text = binding->text;
    struct peer_addresses parsed;
    union peer_socket_address address;
    enum status st = peer_addresses_parse(text, &parsed, reterr);
    if (st == ST_OK) {
        st = peer_address_lookup(loop, &parsed.list[0], &address, reterr);
    }
    if (st != ST_OK) {
        return st;
    }
    binding->address = address;
    const int on = 1, is_shared = binding->is_shared;
    /* Test a wildcard address with IPv4, because IPv6 may be disabled. */
    if (peer_address_is_any(&address)) {
        address.v4 = (struct sockaddr_in){
            .sin_family = AF_INET,
            .sin_port = htons(peer_address_port(&binding->address))};
    }
    const socklen_t size = peer_address_size(&address);
    const int fd = socket(address.any.sa_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0 ||
        setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) != 0 ||
        setsockopt(fd, SOL_SOCKET, SO_REUSEPORT, &is_shared,
                   sizeof is_shared) != 0 ||
        bind(fd, &address.any, size) != 0) {
        st = errno != EADDRINUSE
                 ? fault_sys(reterr, errno, "cannot listen on %s", text)
             : is_held_by_third(address) ? refuse_held(text, reterr)
                                         : ST_OK;
    }
    if (fd >= 0) {
        (void)close(fd);
    }
    return st;
}

static enum status check_urls(struct loop *loop, const char *urls,
                              bool is_shared, size_t first,
                              struct bindings *all, struct fault *reterr)
{
    enum status st = ST_OK;
    const char *url;
    size_t size;
    while (st == ST_OK && (url = comma_list_next(&urls, &size)) != NULL) {
        char text[PEER_ADDRESSES_SIZE_MAX];
        (void)snprintf(text, sizeof text, "%.*s", (int)size, url);
        const char *scheme_end = strstr(text, "://");
        if (scheme_end == NULL) {
            continue;
        }
        struct binding binding = {.address.any.sa_family = AF_UNIX,
                                  .is_shared = is_shared};
        (void)snprintf(binding.text, sizeof binding.text, "%s", scheme_end + 3);
        st = strncmp(text, "http", 4) == 0
                 ? check_address(loop, &binding, reterr)
                 : check_path(binding.text, reterr);
        if (st == ST_OK) {
            st = add_binding(all, first, &binding, reterr);
        }
    }
    return st;
}

/* Returns true if a listener at `listener` accepts connections to `url`. Host
 * names are not resolved, and match any address. */
static bool accepts(const char *listener, const char *url)
{
    struct peer_addresses at, to;
    struct fault unused;
    struct in6_addr number;
    if (strncmp(listener, url, strcspn(url, ":") + 1) != 0) {
        return false;
    }
    if (strncmp(url, "http", 4) != 0 ||
        peer_addresses_parse(strrchr(listener, '/') + 1, &at, &unused) !=
            ST_OK ||
        peer_addresses_parse(strrchr(url, '/') + 1, &to, &unused) != ST_OK) {
        return strcmp(listener, url) == 0;
    }
    const char *host = at.list[0].host, *wanted = to.list[0].host;
    const bool is_name = inet_pton(AF_INET, wanted, &number) != 1 &&
                         inet_pton(AF_INET6, wanted, &number) != 1;
    return strcmp(strrchr(listener, ':'), strrchr(url, ':')) == 0 &&
           (is_name || strcmp(host, wanted) == 0 ||
            strcmp(host, "0.0.0.0") == 0 || strcmp(host, "::") == 0);
}

static bool accepts_any(const char *listeners, const char *urls)
{
    char listener[PEER_ADDRESSES_SIZE_MAX], url[PEER_ADDRESSES_SIZE_MAX];
    const char *part;
    size_t size;
    while ((part = comma_list_next(&listeners, &size)) != NULL) {
        (void)snprintf(listener, sizeof listener, "%.*s", (int)size, part);
        const char *rest = urls;
        while ((part = comma_list_next(&rest, &size)) != NULL) {
            (void)snprintf(url, sizeof url, "%.*s", (int)size, part);
            if (strstr(listener, "://") != NULL && strstr(url, "://") != NULL &&
                accepts(listener, url)) {
                return true;
            }
        }
    }
    return false;
}

/* Returns true if the reload would stop this member from listening where the
 * other members connect to it: the old --listen-peer-urls match one of its peer
 * URLs, and the new ones match none. Behind a proxy, even the old ones match
 * none, so the result is false. */
static bool drops_peer_urls(const struct server_options *o)
{
    const char *urls = handover_own_urls(), *old = handover_listen_urls();
    return urls != NULL && old != NULL && accepts_any(old, urls) &&
           !accepts_any(o->listen_peer_urls, urls);
}

enum status reload_check(const struct server_options *o, struct fault *reterr)
{
    const char *others = handover_others();
    if (!data_dir_is_in_use(o->data_dir)) {
        return fault_set(
            reterr, ST_INVALID,
            "a reload cannot change the data directory to '%s': stop the "
            "server, move the data directory there, and start the server",
            o->data_dir);
    }
    /* A server may run without two listeners, so they are not checked below:
     * the default client port, and the peer port of a single-node cluster. */
    const bool has_peers =
        others != NULL ? others[0] != '\0' : o->named_cluster;
    if (has_peers && drops_peer_urls(o)) {
        return fault_set(
            reterr, ST_INVALID,
            "the other members connect to %s, which the new --listen-peer-urls "
            "no longer includes. To change the address, list both the old and "
            "the new URL, reload, run 'keelfs member update', and only then "
            "remove the old URL",
            handover_own_urls());
    }
    const char *const lists[] = {
        o->client_urls_given ? o->listen_client_urls : "", o->listen_http_urls,
        o->listen_metrics_urls, has_peers ? o->listen_peer_urls : ""};
    struct bindings all = {.count = 0};
    struct loop *loop = NULL;
    enum status st =
        loop_new(&(struct loop_options){.spin_us = 0}, &loop, reterr);
    for (size_t i = 0; st == ST_OK && i < count_of(lists); i++) {
        const bool is_for_peers = i + 1 == count_of(lists);
        st = check_urls(loop, lists[i], o->reuse_port && !is_for_peers,
                        is_for_peers ? SIZE_MAX : all.count, &all, reterr);
    }
    free(all.list);
    loop_free(loop);
    return st;
}

/* --- checking the new peer certificates --- */

static bool has_tls_url(const char *urls)
{
    return strstr(urls, "https://") != NULL || strstr(urls, "unixs://") != NULL;
}

/* The other members try this member's URLs in turn, so the certificate must be
 * valid for at least one. */
static enum status check_hosts(const struct server_tls *tls, const char *urls,
                               struct fault *reterr)
{
    enum status st = ST_OK;
    const char *url;
    size_t size;
    while ((url = comma_list_next(&urls, &size)) != NULL) {
        char text[PEER_ADDRESSES_SIZE_MAX];
        struct peer_addresses parsed;
        (void)snprintf(text, sizeof text, "%.*s", (int)size, url);
        if (strncmp(text, "https://", 8) != 0 ||
            peer_addresses_parse(text, &parsed, reterr) != ST_OK) {
            return has_tls_url(text)
                       ? tls_check_shown(tls->peers, tls->connected, NULL,
                                         reterr)
                       : ST_OK;
        }
        st = tls_check_shown(tls->peers, tls->connected, parsed.list[0].host,
                             reterr);
        if (st == ST_OK) {
            break;
        }
    }
    return st;
}

/* Runs the certificate checks that need no other member: validity dates, the
 * revocation list and host names. */
static enum status check_files(const struct server_options *o,
                               const struct server_tls *tls, bool connects,
                               struct fault *reterr)
{
    const char *urls = handover_own_urls();
    enum status st = ST_OK;
    if (tls->peers != NULL) {
        st = check_hosts(tls, urls != NULL ? urls : o->advertise_peer_urls,
                         reterr);
    }
    return st == ST_OK && connects && tls->connected != NULL
               ? tls_check_shown(tls->connected, tls->connected, NULL, reterr)
               : st;
}

/* Connects to the other members with the new certificate, because only a
 * handshake shows which certificates they trust. */
static enum status check_handshakes(const char *name, const char *cluster,
                                    struct tls *connected, struct fault *reterr)
{
    const struct peer_tls tls = {.there = connected};
    struct join_probe probe = join_probe(name, cluster, &tls);
    /* Retry once, because a member may have stopped during the handshake. */
    if (probe.refused > probe.accepted) {
        probe = join_probe(name, cluster, &tls);
    }
    if (probe.refused > probe.accepted) {
        return fault_set(reterr, ST_DENIED,
                         "TLS with the other members fails: %s",
                         probe.why.text);
    }
    if (probe.refused > 0) {
        log_warn("TLS connections to %zu of the other members fail (check the "
                 "peer certificates): %s",
                 probe.refused, probe.why.text);
    } else if (probe.accepted == 0) {
        log_warn("cannot check that the other members accept this member's TLS "
                 "certificate, because none of them responds");
    }
    return ST_OK;
}

/* Checks that the other members trust this member's peer server certificate.
 * They cannot be made to connect here, so the certificate is presented as a
 * client certificate to their peer ports, which use the same CAs and revocation
 * lists. A refusal is ignored if its only reason is that the certificate is not
 * valid for clients. */
static enum status check_server_certificate(const struct server_options *o,
                                            const char *cluster,
                                            struct fault *reterr)
{
    struct tls_options options = o->tls.peers;
    struct peer_tls tls = {.there = NULL};
    options.is_server = options.verify = false;
    enum status st = tls_new(&options, &tls.there, reterr);
    if (st != ST_OK) {
        return st;
    }
    const struct join_probe probe = join_probe(o->name, cluster, &tls);
    if (2 * tls_distrust_count(tls.there) > probe.accepted + probe.refused) {
        st = fault_set(reterr, ST_DENIED,
                       "the other members do not trust the certificate '%s' "
                       "(add its CA to their --peer-trusted-ca-file): %s",
                       options.cert_file, probe.why.text);
    }
    tls_free(tls.there);
    return st;
}

enum status reload_check_certificates(const struct server_options *o,
                                      const struct server_tls *tls,
                                      struct fault *reterr)
{
    const char *cluster =
        handover_others() != NULL ? handover_others() : o->initial_cluster;
    if (!join_names_others(cluster, o->name, "")) {
        return ST_OK;
    }
    const char *served = o->tls.peers.cert_file;
    const bool is_auto = o->tls.peers_auto && served[0] == '\0';
    const bool connects = has_tls_url(cluster);
    enum status st = is_auto ? ST_OK : check_files(o, tls, connects, reterr);
    if (st == ST_OK && connects) {
        st = check_handshakes(o->name, cluster, tls->connected, reterr);
    }
    if (st == ST_OK && connects && served[0] != '\0' &&
        has_tls_url(o->listen_peer_urls) &&
        strcmp(served, o->tls.connected.cert_file) != 0) {
        st = check_server_certificate(o, cluster, reterr);
    }
    return st;
}
