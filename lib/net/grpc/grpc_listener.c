/* Where clients arrive. */

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "lib/base/must.h"
#include "lib/net/grpc/grpc_server.h"
#include "lib/net/peer/peer_address.h"

#define BACKLOG 1024
/* Taken at a time, before others have their turn. */
#define ACCEPTS_MAX 64

struct grpc_listener {
    struct grpc_server *server;
    struct list link;
    int fd;
    struct tls *tls; /* NULL: none */
    char *path;      /* of a unix socket; NULL: none */
    struct loop_poll *poll;
    bool out_of_files; /* until the next tick */
};

static void someone_came(void *arg, int fd)
{
    struct grpc_listener *l = arg;
    struct grpc_server *s = l->server;
    for (size_t i = 0; i < ACCEPTS_MAX; i++) {
        const int client =
            accept4(fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
        if (client < 0) {
            if (errno == EMFILE || errno == ENFILE || errno == ENOBUFS ||
                errno == ENOMEM) {
                /* It would come at once again. */
                l->out_of_files = true;
                loop_poll_want(l->poll, false, false);
                if (list_is_empty(&s->conns)) {
                    loop_timer_at(s->tick, loop_now_ns() + 1000000000);
                }
            }
            return;
        }
        if (s->host.counts.connections >= s->host.limits.connections_max) {
            (void)close(client);
            continue;
        }
        if (list_is_empty(&s->conns)) {
            loop_timer_at(s->tick, loop_now_ns() + 1000000000);
        }
        grpc_socket_new(s, client, l->tls);
    }
}

void grpc_listeners_tick(struct grpc_server *s)
{
    list_each (link, &s->listeners) {
        struct grpc_listener *l =
            container_of(link, struct grpc_listener, link);
        if (l->out_of_files) {
            l->out_of_files = false;
            loop_poll_want(l->poll, true, false);
        }
    }
}

void grpc_listeners_close(struct grpc_server *s)
{
    struct list *link;
    while ((link = list_pop(&s->listeners)) != NULL) {
        struct grpc_listener *l =
            container_of(link, struct grpc_listener, link);
        loop_poll_stop(l->poll);
        (void)close(l->fd);
        if (l->path != NULL) {
            (void)unlink(l->path); /* it may be gone */
        }
        free(l->path);
        free(l);
    }
}

static enum status parse(struct grpc_server *s, const char *text,
                         union peer_socket_address *ret, struct fault *reterr)
{
    struct peer_addresses addresses;
    enum status st = peer_addresses_parse(text, &addresses, reterr);
    if (st == ST_OK && addresses.count != 1) {
        st = fault_set(reterr, ST_INVALID, "'%s' is more than one address",
                       text);
    }
    if (st == ST_OK) {
        st = peer_address_lookup(s->loop, &addresses.list[0], ret, reterr);
    }
    return st;
}

static int listen_at(const union peer_socket_address *address, bool reuse_port,
                     uint16_t *ret_port)
{
    const bool is_v4 = address->any.sa_family == AF_INET;
    const socklen_t size = is_v4 ? sizeof address->v4 : sizeof address->v6;
    const int fd = socket(address->any.sa_family,
                          SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return -1;
    }
    const int on = 1;
    const int reuse = reuse_port;
    union peer_socket_address bound;
    socklen_t bound_size = sizeof bound;
    if (setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) != 0 ||
        setsockopt(fd, SOL_SOCKET, SO_REUSEPORT, &reuse, sizeof reuse) != 0 ||
        bind(fd, &address->any, size) != 0 || listen(fd, BACKLOG) != 0 ||
        getsockname(fd, &bound.any, &bound_size) != 0) {
        const int error = errno;
        (void)close(fd);
        errno = error;
        return -1;
    }
    *ret_port = ntohs(is_v4 ? bound.v4.sin_port : bound.v6.sin6_port);
    return fd;
}

/* A socket that a killed server left behind answers nobody. */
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

static int listen_at_path(const char *path)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    if (strlen(path) >= sizeof address.sun_path) {
        errno = ENAMETOOLONG;
        return -1;
    }
    (void)stpcpy(address.sun_path, path);
    if (is_abandoned(&address)) {
        (void)unlink(path);
    }
    const int fd =
        socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd >= 0 &&
        (bind(fd, (const struct sockaddr *)&address, sizeof address) != 0 ||
         listen(fd, BACKLOG) != 0)) {
        const int error = errno;
        (void)close(fd);
        errno = error;
        return -1;
    }
    return fd;
}

enum status grpc_listener_open(struct grpc_server *s, const char *address,
                               struct tls *tls, uint16_t *ret_port,
                               struct fault *reterr)
{
    union peer_socket_address parsed;
    const char *path = strncmp(address, "unix:", 5) == 0 ? address + 5 : NULL;
    int fd;
    *ret_port = 0;
    if (path != NULL) {
        fd = listen_at_path(path);
    } else {
        const enum status st = parse(s, address, &parsed, reterr);
        if (st != ST_OK) {
            return st;
        }
        fd = listen_at(&parsed, s->host.limits.reuse_port, ret_port);
    }
    if (fd < 0) {
        return fault_sys(reterr, errno, "cannot listen at %s",
                         path != NULL ? path : address);
    }
    struct grpc_listener *l = xcalloc(1, sizeof *l);
    l->server = s;
    l->fd = fd;
    l->tls = tls;
    l->path = path != NULL ? strdup(path) : NULL;
    l->poll = loop_poll_start(s->loop, fd, someone_came, l);
    list_push(&s->listeners, &l->link);
    return ST_OK;
}
