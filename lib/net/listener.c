#include "lib/net/listener.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/net/loop_internal.h"

#define BACKLOG 1024
/* Connections accepted in one callback, so that other descriptors do not
 * starve. */
#define ACCEPTS_MAX 64
#define PAUSE_NS    INT64_C(1000000000)

struct listener {
    struct list link, loop_link;
    uint16_t port;
    struct listener_options options;
    int fd;
    struct loop_poll *poll; /* NULL: closed */
    struct loop_timer *pause;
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
                /* The socket stays readable, so polling it would spin. */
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

static void close_socket(struct listener *l)
{
    if (l->poll != NULL) {
        loop_poll_stop(l->poll);
        l->poll = NULL;
        loop_timer_clear(l->pause);
        (void)close(l->fd);
    }
}

void listeners_close(struct list *all)
{
    struct list *link;
    while ((link = list_pop(all)) != NULL) {
        struct listener *l = container_of(link, struct listener, link);
        list_remove(&l->loop_link);
        close_socket(l);
        loop_timer_free(l->pause);
        if (l->options.at.any.sa_family == AF_UNIX) {
            (void)unlink(l->options.at.local.sun_path); /* it may be gone */
        }
        if (!l->is_accepting) {
            free(l);
        }
    }
}

/* Detects the socket file of a server that was killed: it refuses
 * connections. */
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

/* If this loop listens at 0.0.0.0 on that port, reopens that listener for IPv4
 * only, so that an IPv6 address can use the port. */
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
    return fd < 0 && is_v6 && errno == EADDRINUSE && release_ipv6(loop, port)
               ? listen_at(&o->at, o->reuse_port, ret_port)
               : fd;
}

int listener_open(struct loop *loop, const struct listener_options *options,
                  struct list *all, uint16_t *ret_port)
{
    const int fd = open_socket(loop, options, ret_port);
    if (fd < 0) {
        return errno;
    }
    struct listener *l = xcalloc(1, sizeof *l);
    l->options = *options;
    l->fd = fd;
    l->port = *ret_port;
    l->poll = loop_poll_start(loop, fd, accept_some, l);
    l->pause = loop_timer_new(loop, resume, l);
    list_push(all, &l->link);
    list_push(&loop->listeners, &l->loop_link);
    return 0;
}
