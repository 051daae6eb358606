#include "lib/net/dial.h"

#include <errno.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/net/loop_internal.h"
#include "lib/net/routes.h"

/* The most concurrent lookups among the dials that share dial.lookups. */
#define LOOKUPS_MAX 2

struct dial_lookup {
    uv_getaddrinfo_t uv;
    struct dial *dial; /* NULL: the result is to be discarded */
    struct peer_address address;
};

/* See dial_use_only_socket(). */
static struct {
    bool is_set;
    int fd; /* -1 once a dial has taken it */
} only_socket;

static void set_timeout(struct dial *d, int64_t ms)
{
    if (ms > 0) {
        loop_timer_at(d->timer, loop_now_ns() + ms * 1000000);
    }
}

static void close_socket(struct dial *d)
{
    if (d->poll != NULL) {
        loop_poll_stop(d->poll);
        d->poll = NULL;
        (void)close(d->fd);
    }
}

static void finish(struct dial *d, int fd)
{
    d->state = DIAL_IDLE;
    loop_timer_clear(d->timer);
    d->done(d, fd);
}

/* --- connecting --- */

static void connect_next(struct dial *d);

/* If nothing listens on a local port in the ephemeral range, the kernel may
 * choose that port as the source too, and connect the socket to itself. */
static bool is_connected_to_itself(int fd)
{
    struct sockaddr_storage own = {0}, peer = {0};
    socklen_t own_size = sizeof own, peer_size = sizeof peer;
    return getsockname(fd, (struct sockaddr *)&own, &own_size) == 0 &&
           getpeername(fd, (struct sockaddr *)&peer, &peer_size) == 0 &&
           own_size == peer_size && memcmp(&own, &peer, own_size) == 0;
}

/* SO_REUSEADDR lets a restarting member listen on its port even if this socket
 * has taken that port as its source. */
static int open_socket(int family)
{
    const int on = 1;
    const int fd =
        socket(family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd >= 0) {
        (void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    }
    return fd;
}

static void socket_ready(void *arg, int fd)
{
    struct dial *d = arg;
    const int on = 1;
    socklen_t size = sizeof d->error;
    if (getsockopt(fd, SOL_SOCKET, SO_ERROR, &d->error, &size) != 0) {
        d->error = errno;
    } else if (d->error == 0 && is_connected_to_itself(fd)) {
        /* Reset it, or TIME_WAIT would occupy the port after the close. */
        const struct linger reset = {.l_onoff = 1};
        (void)setsockopt(fd, SOL_SOCKET, SO_LINGER, &reset, sizeof reset);
        d->error = ECONNREFUSED;
    }
    if (d->error != 0) {
        connect_next(d);
        return;
    }
    /* Disable Nagle's algorithm, so that a request does not wait for the ACK of
     * the previous one. The call fails harmlessly on a unix socket. */
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    loop_poll_stop(d->poll);
    d->poll = NULL;
    finish(d, fd);
}

static void connect_next(struct dial *d)
{
    close_socket(d);
    if (only_socket.is_set) {
        d->state = DIAL_CONNECTING;
        loop_timer_at(d->timer, 0);
        return;
    }
    while (d->next < d->count) {
        const union peer_socket_address *to = &d->candidates[d->next++];
        peer_address_text(&to->any, d->tried);
        d->fd = open_socket(to->any.sa_family);
        if (d->fd >= 0 &&
            (connect(d->fd, &to->any, peer_address_size(to)) == 0 ||
             errno == EINPROGRESS)) {
            d->state = DIAL_CONNECTING;
            d->poll = loop_poll_start(d->loop, d->fd, socket_ready, d);
            loop_poll_does(d->poll, LOOP_PEERS);
            loop_poll_want(d->poll, false, true);
            set_timeout(d, d->connect_ms);
            return;
        }
        d->error = errno;
        if (d->fd >= 0) {
            (void)close(d->fd);
        }
    }
    d->state = DIAL_FAILED;
    loop_timer_at(d->timer, 0);
}

static void timer_fired(void *arg)
{
    struct dial *d = arg;
    if (only_socket.is_set) {
        const int fd = only_socket.fd;
        only_socket.fd = -1;
        d->error = fd < 0 ? ECONNREFUSED : 0;
        finish(d, fd);
        return;
    }
    if (d->state != DIAL_FAILED) {
        d->error = 0;
        peer_why(&d->why, "timed out");
    }
    if (d->state == DIAL_CONNECTING) {
        connect_next(d);
    } else {
        finish(d, -1);
    }
}

/* --- name lookups --- */

static void detach_lookup(struct dial *d)
{
    if (d->lookups != NULL) {
        (*d->lookups)--;
    }
    d->lookup->dial = NULL;
    d->lookup = NULL;
}

static void looked_up(uv_getaddrinfo_t *uv, int error, struct addrinfo *list)
{
    struct dial_lookup *l = container_of(uv, struct dial_lookup, uv);
    struct dial *d = l->dial;
    if (d == NULL) {
        uv_freeaddrinfo(list);
    } else {
        loop_count_event(d->loop);
        detach_lookup(d);
        const size_t count = peer_lookup_result(l->address.host, error, list,
                                                d->candidates, &d->why);
        d->count = count > 0 ? count : d->count;
        /* In any other state, the attempt has already timed out. */
        if (d->state == DIAL_RESOLVING) {
            connect_next(d);
        }
    }
    free(l);
}

/* Returns false if no lookup can start now. */
static bool look_up(struct dial *d, const struct peer_address *to)
{
    if (d->lookup != NULL) {
        return true; /* an earlier attempt's lookup is still running */
    }
    if (d->lookups != NULL && *d->lookups >= LOOKUPS_MAX) {
        peer_why(&d->why, "cannot resolve the host name now: too many DNS "
                          "lookups are in progress");
        return false;
    }
    struct dial_lookup *l = xcalloc(1, sizeof *l);
    const int error = uv_getaddrinfo(&d->loop->uv, &l->uv, looked_up, to->host,
                                     to->port, &peer_lookup_hints);
    if (error < 0) {
        (void)peer_lookup_result(to->host, error, NULL, d->candidates, &d->why);
        free(l);
        return false;
    }
    l->dial = d;
    l->address = *to;
    d->lookup = l;
    if (d->lookups != NULL) {
        (*d->lookups)++;
    }
    return true;
}

/* --- public functions --- */

void dial_use_only_socket(int fd)
{
    only_socket.is_set = true;
    only_socket.fd = fd;
}

void dial_init(struct dial *d, struct loop *l)
{
    d->loop = l;
    d->timer = loop_timer_new(l, timer_fired, d);
}

void dial_fini(struct dial *d)
{
    dial_forget(d);
    close_socket(d);
    loop_timer_free(d->timer);
}

void dial_start_at(struct dial *d, const union peer_socket_address *to)
{
    d->candidates[0] = *to;
    d->count = 1;
    d->next = 0;
    connect_next(d);
}

void dial_start(struct dial *d, const struct peer_address *to)
{
    union peer_socket_address numeric;
    struct peer_address routed;
    if (!d->is_direct && routes_find(to, &routed)) {
        to = &routed;
    }
    d->next = 0;
    d->error = 0;
    d->tried[0] = '\0';
    if (peer_address_is_numeric(to, &numeric)) {
        dial_start_at(d, &numeric);
    } else if (look_up(d, to)) {
        d->state = DIAL_RESOLVING;
        set_timeout(d, d->lookup_ms);
    } else {
        connect_next(d);
    }
}

void dial_forget(struct dial *d)
{
    if (d->lookup != NULL) {
        /* Ignore the result: uv_cancel() fails if the lookup is already
         * running. */
        (void)uv_cancel((uv_req_t *)&d->lookup->uv);
        detach_lookup(d);
    }
    d->count = 0;
    if (d->state == DIAL_RESOLVING) {
        d->state = DIAL_IDLE;
        loop_timer_clear(d->timer);
    }
}

const char *dial_why(const struct dial *d)
{
    return d->error != 0 ? uv_strerror(-d->error) : d->why.text;
}
