#include "lib/net/listener.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netdb.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/net/interfaces.h"
#include "lib/net/lookup.h"
#include "lib/net/loop_internal.h"

#define BACKLOG 1024
/* The limit on connections accepted in one callback, so that other descriptors
 * do not starve. */
#define ACCEPTS_MAX 64
#define PAUSE_NS    INT64_C(1000000000)
/* LOOKUP_MS is how long opening a listener waits for its host name to resolve.
 * RETRY_NS is the interval between attempts to listen on an address that is not
 * available yet. */
#define LOOKUP_MS 1000
#define RETRY_NS  INT64_C(500000000)
/* The interval between lookups of a name that a listener follows. */
#define FOLLOW_NS INT64_C(4000000000)

/* The state of a listener that has no socket yet, or follows a name. */
struct waiting {
    struct loop *loop;
    struct peer_address address;
    struct lookup *lookup; /* the running name lookup, or NULL */
    struct loop_timer *retry;
    struct fault why;
    bool follows;
    /* If the name has Debian's 127.0.1.1, listen on all addresses. */
    bool may_widen;
};

struct listener {
    struct list link, loop_link;
    uint16_t port;
    struct listener_options options;
    int fd;
    struct loop_poll *poll; /* polls the socket; NULL if it is closed */
    struct loop_timer *pause;
    struct waiting *waiting; /* NULL once the listener has its last socket */
    bool is_accepting;
};

static void resume(void *arg)
{
    struct listener *l = arg;
    loop_poll_want(l->poll, true, false);
}

static void accept_some(void *arg, int fd)
{
    struct listener *l = arg;
    l->is_accepting = true;
    for (size_t i = 0; i < ACCEPTS_MAX && l->poll != NULL; i++) {
        const int client =
            accept4(fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
        if (client < 0) {
            if (errno == EMFILE || errno == ENFILE || errno == ENOBUFS ||
                errno == ENOMEM) {
                if (l->options.on_exhausted != NULL) {
                    l->options.on_exhausted(l->options.arg, errno);
                }
                /* Pause accepting: the socket stays readable, so polling it
                 * would be a busy loop. */
                loop_poll_want(l->poll, false, false);
                loop_timer_at(l->pause, loop_now_ns() + PAUSE_NS);
            }
            break;
        }
        l->options.on_accept(l->options.arg, client, l->options.tls);
    }
    l->is_accepting = false;
    if (l->poll == NULL) {
        free(l);
    }
}

void listeners_accept(struct list *all)
{
    list_each (link, all) {
        struct listener *l = container_of(link, struct listener, link);
        for (int n = 0; l->poll != NULL && n <= BACKLOG; n += ACCEPTS_MAX) {
            accept_some(l, l->fd);
        }
    }
}

static void close_socket(struct listener *l)
{
    if (l->poll != NULL) {
        loop_poll_stop(l->poll);
        l->poll = NULL;
        loop_timer_clear(l->pause);
        (void)close(l->fd);
    }
}

static void stop_waiting(struct listener *l)
{
    if (l->waiting != NULL) {
        lookup_free(l->waiting->lookup);
        loop_timer_free(l->waiting->retry);
        free(l->waiting);
        l->waiting = NULL;
    }
}

void listeners_close(struct list *all)
{
    struct list *link;
    while ((link = list_pop(all)) != NULL) {
        struct listener *l = container_of(link, struct listener, link);
        list_remove(&l->loop_link);
        stop_waiting(l);
        close_socket(l);
        loop_timer_free(l->pause);
        if (l->options.at.any.sa_family == AF_UNIX) {
            /* Ignore a failure: the socket file may already have been
             * removed. */
            (void)unlink(l->options.at.local.sun_path);
        }
        if (!l->is_accepting) {
            free(l);
        }
    }
}

/* Returns true if the path is a unix socket that refuses connections, such as
 * one left by a server that was killed. */
static bool is_abandoned(const struct sockaddr_un *address)
{
    struct stat info;
    const int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    const bool refused =
        lstat(address->sun_path, &info) == 0 && S_ISSOCK(info.st_mode) &&
        fd >= 0 &&
        connect(fd, (const struct sockaddr *)address, sizeof *address) != 0 &&
        errno == ECONNREFUSED;
    if (fd >= 0) {
        (void)close(fd);
    }
    return refused;
}

/* Returns the socket, or -1 with errno set. */
static int listen_at(const union peer_socket_address *at, bool reuse_port,
                     uint16_t *ret_port)
{
    const int on = 1, off = 0;
    const bool is_unix = at->any.sa_family == AF_UNIX;
    union peer_socket_address bound = {.any.sa_family = AF_UNSPEC};
    socklen_t size = sizeof bound;
    if (is_unix && is_abandoned(&at->local)) {
        (void)unlink(at->local.sun_path);
    }
    const int fd = socket(at->any.sa_family,
                          SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return -1;
    }
    if (setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) != 0 ||
        (reuse_port && !is_unix &&
         setsockopt(fd, SOL_SOCKET, SO_REUSEPORT, &on, sizeof on) != 0) ||
        (at->any.sa_family == AF_INET6 &&
         setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &off, sizeof off) != 0) ||
        bind(fd, &at->any, peer_address_size(at)) != 0 ||
        listen(fd, BACKLOG) != 0 || getsockname(fd, &bound.any, &size) != 0) {
        const int error = errno;
        (void)close(fd);
        errno = error;
        return -1;
    }
    *ret_port = peer_address_port(&bound);
    return fd;
}

static int listen_at_any(sa_family_t family, uint16_t port, bool reuse_port,
                         uint16_t *ret_port)
{
    union peer_socket_address at;
    if (family == AF_INET) {
        at.v4 =
            (struct sockaddr_in){.sin_family = family, .sin_port = htons(port)};
    } else {
        at.v6 = (struct sockaddr_in6){.sin6_family = family,
                                      .sin6_port = htons(port)};
    }
    return listen_at(&at, reuse_port, ret_port);
}

/* A listener at 0.0.0.0 normally occupies its port for IPv6 too. If the loop
 * has one on `port`, this reopens it for IPv4 only and returns true, so that an
 * IPv6 address can use the port. */
static bool release_ipv6(struct loop *loop, uint16_t port)
{
    list_each (link, &loop->listeners) {
        struct listener *l = container_of(link, struct listener, loop_link);
        if (l->port == port && l->options.at.any.sa_family == AF_INET &&
            peer_address_is_any(&l->options.at)) {
            close_socket(l);
            l->fd =
                listen_at_any(AF_INET, port, l->options.reuse_port, &l->port);
            if (l->fd >= 0) {
                l->poll = loop_poll_start(loop, l->fd, accept_some, l);
            }
            return l->fd >= 0;
        }
    }
    return false;
}

/* If the loop has a listener that occupies `port` on all addresses only because
 * its name has 127.0.1.1, this reopens it there, and returns true. */
static bool narrow(struct loop *loop, uint16_t port)
{
    list_each (link, &loop->listeners) {
        struct listener *l = container_of(link, struct listener, loop_link);
        union peer_socket_address *at = &l->options.at;
        if (l->port == port && l->poll != NULL && l->waiting != NULL &&
            l->waiting->may_widen && at->any.sa_family == AF_INET &&
            peer_address_is_any(at)) {
            close_socket(l);
            l->waiting->may_widen = false;
            at->v4.sin_addr.s_addr = inet_addr(DEBIAN_OWN_ADDRESS);
            l->fd = listen_at(at, l->options.reuse_port, &l->port);
            if (l->fd >= 0) {
                l->poll = loop_poll_start(loop, l->fd, accept_some, l);
                loop->report_move(l->waiting->address.text, DEBIAN_OWN_ADDRESS);
            }
            return true;
        }
    }
    return false;
}

static int open_socket(struct loop *loop, const struct listener_options *o,
                       uint16_t *ret_port)
{
    const uint16_t port = peer_address_port(&o->at);
    const bool is_v6 = o->at.any.sa_family == AF_INET6;
    if (peer_address_is_any(&o->at)) {
        const int fd = listen_at_any(AF_INET6, port, o->reuse_port, ret_port);
        return fd >= 0 || (is_v6 && errno == EADDRINUSE)
                   ? fd
                   : listen_at_any(AF_INET, port, o->reuse_port, ret_port);
    }
    const int fd = listen_at(&o->at, o->reuse_port, ret_port);
    return fd < 0 && errno == EADDRINUSE &&
                   (narrow(loop, port) || (is_v6 && release_ipv6(loop, port)))
               ? listen_at(&o->at, o->reuse_port, ret_port)
               : fd;
}

static struct listener *add_listener(struct loop *loop,
                                     const struct listener_options *options,
                                     struct list *all)
{
    struct listener *l = xcalloc(1, sizeof *l);
    l->options = *options;
    l->pause = loop_timer_new(loop, resume, l);
    list_push(all, &l->link);
    list_push(&loop->listeners, &l->loop_link);
    return l;
}

int listener_open(struct loop *loop, const struct listener_options *options,
                  struct list *all, uint16_t *ret_port)
{
    const int fd = open_socket(loop, options, ret_port);
    if (fd < 0) {
        return errno;
    }
    struct listener *l = add_listener(loop, options, all);
    l->fd = fd;
    l->port = *ret_port;
    l->poll = loop_poll_start(loop, fd, accept_some, l);
    return 0;
}

/* --- addresses that the machine does not have yet --- */

static enum status cannot_listen(const struct peer_address *address, int error,
                                 struct fault *reterr)
{
    /* Not the errno's status, for which a server would blame its disk. */
    return fault_set(reterr, ST_INVALID, "cannot listen on %s: %s%s",
                     address->text, strerror(error),
                     error == EADDRNOTAVAIL
                         ? " (this machine does not have that address)"
                         : "");
}

/* Replaces Debian's 127.0.1.1 with all addresses, unless another listener needs
 * the port. */
static void widen(const struct waiting *w, union peer_socket_address *at)
{
    bool widens = w->may_widen && lookup_is_placeholder(w->address.host, at);
    list_each (link, &w->loop->listeners) {
        const struct listener *l =
            container_of(link, struct listener, loop_link);
        widens &= l->waiting == w || l->port != peer_address_port(at);
    }
    if (widens) {
        at->v4.sin_addr.s_addr = INADDR_ANY;
    }
}

/* Returns false, with w->why set, if the address is not known within wait_ms.
 * A lookup that is still running then continues. */
static bool resolve(struct waiting *w, int64_t wait_ms,
                    union peer_socket_address *ret)
{
    if (peer_address_is_numeric(&w->address, ret)) {
        return true;
    }
    if (w->lookup == NULL) {
        w->lookup = lookup_start(&w->address, NULL);
    }
    if (!lookup_wait(w->lookup, wait_ms)) {
        return false;
    }
    struct fault why;
    const enum status st = lookup_result(w->lookup, ret, &why);
    if (st != ST_OK) {
        peer_why(&w->why, "cannot listen on %s: %s", w->address.text, why.text);
    }
    lookup_free(w->lookup);
    w->lookup = NULL;
    if (st == ST_OK) {
        widen(w, ret);
    }
    return st == ST_OK;
}

/* The old socket may overlap the new one, so it is closed first. It stays while
 * the name still has its address, or has no other of this machine. A loopback
 * address or 0.0.0.0 says nothing about where others arrive, so it replaces no
 * address that still works. */
static void follow(struct listener *l)
{
    struct waiting *w = l->waiting;
    union peer_socket_address at;
    char old[NI_MAXHOST], ip[NI_MAXHOST];
    const bool has_old = !peer_address_is_missing(&l->options.at);
    if (w->lookup == NULL && has_old && !peer_address_is_any(&l->options.at)) {
        w->lookup = lookup_start(&w->address, &l->options.at);
    }
    if (!resolve(w, 0, &at)) {
        return;
    }
    lookup_write_ip(&l->options.at, old);
    lookup_write_ip(&at, ip);
    const bool is_vague = ip_is_loopback(ip) || peer_address_is_any(&at);
    if (strcmp(old, ip) == 0 || peer_address_is_missing(&at) ||
        (is_vague && has_old && !ip_is_loopback(old))) {
        return;
    }
    close_socket(l);
    l->options.at = at;
    l->fd = open_socket(w->loop, &l->options, &l->port);
    if (l->fd >= 0) {
        l->poll = loop_poll_start(w->loop, l->fd, accept_some, l);
        w->loop->report_move(w->address.text, ip);
    } else { /* This call only sets the message in w->why. */
        (void)cannot_listen(&w->address, errno, &w->why);
    }
}

static void report_state(const struct waiting *w, const char *why)
{
    if (w->loop->report_listener != NULL) {
        w->loop->report_listener(w->address.text, why);
    }
}

static void retry(void *arg)
{
    struct listener *l = arg;
    struct waiting *w = l->waiting;
    const struct fault before = w->why;
    if (l->poll != NULL) {
        follow(l);
        const bool is_idle = l->poll != NULL && w->lookup == NULL;
        loop_timer_at(w->retry,
                      loop_now_ns() + (is_idle ? FOLLOW_NS : RETRY_NS));
        return;
    }
    loop_timer_at(w->retry, loop_now_ns() + RETRY_NS);
    if (resolve(w, 0, &l->options.at)) {
        l->fd = open_socket(w->loop, &l->options, &l->port);
        if (l->fd >= 0) {
            l->poll = loop_poll_start(w->loop, l->fd, accept_some, l);
            report_state(w, NULL);
            if (!w->follows) {
                stop_waiting(l);
            }
            return;
        }
        /* This call only sets the message in w->why. */
        (void)cannot_listen(&w->address, errno, &w->why);
    }
    if (strcmp(before.text, w->why.text) != 0) {
        report_state(w, w->why.text);
    }
}

static void start_waiting(struct listener *l, const struct waiting *w)
{
    l->waiting = xmalloc(sizeof *w);
    *l->waiting = *w;
    l->waiting->retry = loop_timer_new(w->loop, retry, l);
    loop_timer_at(l->waiting->retry, loop_now_ns() + RETRY_NS);
}

enum status listener_open_address(struct loop *loop,
                                  const struct peer_address *address,
                                  const struct listener_options *options,
                                  struct list *all, uint16_t *ret_port,
                                  struct fault *reterr)
{
    struct listener_options o = *options;
    struct waiting w = {.loop = loop, .address = *address};
    /* Two kinds of listener never wait for their address: a unix socket, whose
     * path will not become usable by itself, and port 0, because the caller
     * needs the chosen port at once. */
    const bool may_wait = loop->report_listener != NULL &&
                          address->path[0] == '\0' &&
                          strtol(address->port, NULL, 10) != 0;
    /* Resolve "localhost" synchronously, because it needs no name server. */
    const bool blocks = !may_wait || strcmp(address->host, "localhost") == 0;
    w.follows = loop->report_move != NULL &&
                strtol(address->port, NULL, 10) != 0 &&
                strcmp(address->host, "localhost") != 0 &&
                !peer_address_is_numeric(address, &o.at);
    w.may_widen = w.follows && options->tls != NULL;
    const enum status st =
        blocks ? peer_address_lookup(loop, address, &o.at, reterr) : ST_OK;
    if (st != ST_OK) {
        return st;
    }
    if (blocks) {
        widen(&w, &o.at);
    }
    peer_why(&w.why, "cannot listen on %s: the name server has not responded",
             address->text);
    if (blocks || resolve(&w, LOOKUP_MS, &o.at)) {
        const int error = listener_open(loop, &o, all, ret_port);
        if (error == 0 && w.follows) {
            start_waiting(container_of(all->prev, struct listener, link), &w);
        }
        if (error != EADDRNOTAVAIL || !may_wait) {
            return error == 0 ? ST_OK : cannot_listen(address, error, reterr);
        }
        /* This call only sets the message in w.why. */
        (void)cannot_listen(address, error, &w.why);
    }
    start_waiting(add_listener(loop, &o, all), &w);
    *ret_port = 0;
    loop->report_listener(address->text, w.why.text);
    return ST_OK;
}

void listeners_allow_waiting(struct loop *loop, listener_report *report)
{
    loop->report_listener = report;
}

void listeners_follow_names(struct loop *loop,
                            void (*report_move)(const char *address,
                                                const char *ip))
{
    loop->report_move = report_move;
}

void listeners_each_waiting(const struct loop *loop,
                            void (*visit)(void *arg, const char *why),
                            void *arg)
{
    list_each (link, &loop->listeners) {
        const struct listener *l =
            container_of(link, struct listener, loop_link);
        if (l->waiting != NULL && l->poll == NULL) {
            visit(arg, l->waiting->why.text);
        }
    }
}

/* --- addresses that the machine has lost --- */

/* Returns false unless the listener has a socket at an IP address. */
static bool host_of(const struct listener *l, char ret[NI_MAXHOST])
{
    lookup_write_ip(&l->options.at, ret);
    return l->poll != NULL && ret[0] != '\0';
}

static const struct listener *first_at(const struct loop *loop,
                                       const char *host)
{
    list_each (link, &loop->listeners) {
        const struct listener *l =
            container_of(link, struct listener, loop_link);
        char other[NI_MAXHOST];
        if (host_of(l, other) && strcmp(host, other) == 0) {
            return l;
        }
    }
    return NULL;
}

void listeners_each_lost(const struct loop *loop,
                         void (*visit)(void *arg, const char *host), void *arg)
{
    list_each (link, &loop->listeners) {
        const struct listener *l =
            container_of(link, struct listener, loop_link);
        char host[NI_MAXHOST];
        if (host_of(l, host) && first_at(loop, host) == l &&
            peer_address_is_missing(&l->options.at)) {
            visit(arg, host);
        }
    }
}
