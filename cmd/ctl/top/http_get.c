/* One question and one answer, as HTTP/1.0 has it: the connection's end is the
 * page's. */

#include "cmd/ctl/top/http_get.h"

#include <errno.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "lib/base/buf.h"
#include "lib/net/peer/peer_address.h"

#define PAGE_SIZE_MAX ((size_t)64 << 20)
#define READ_SIZE     ((size_t)64 << 10)

union address {
    struct sockaddr any;
    struct sockaddr_un local;
    union peer_socket_address peer;
};

struct page {
    struct loop *loop;
    struct page_options options;
    char path[256];
    struct peer_address whom;
    struct peer_lookup *lookup;
    union address list[PEER_LOOKUP_MAX];
    size_t count, next;
    int fd; /* -1: none */
    struct loop_poll *poll;
    struct loop_timer *timer;
    struct tls_session *tls;
    bool connected, asked;
    struct buf out, in;
    struct fault why; /* it cannot begin */
    bool failed;
};

void page_drop(struct page *p)
{
    if (p == NULL) {
        return;
    }
    peer_lookup_cancel(p->lookup);
    loop_poll_stop(p->poll);
    if (p->fd >= 0) {
        (void)close(p->fd);
    }
    loop_timer_free(p->timer);
    tls_session_free(p->tls);
    buf_fini(&p->out);
    buf_fini(&p->in);
    free(p);
}

static void end(struct page *p, struct bytes body, const char *why)
{
    p->options.done(p->options.arg, body, why);
    page_drop(p);
}

/* --- the answer --- */

static void read_answer(struct page *p)
{
    static const char blank[] = "\r\n\r\n";
    buf_append_byte(&p->in, 0);
    const struct bytes all = {p->in.data, p->in.size - 1};
    const uint8_t *body = memmem(all.data, all.size, blank, 4);
    const bool is_http = bytes_starts_with(all, bytes_of("HTTP/1."));
    if (body == NULL || !is_http) {
        end(p, BYTES_NONE, "there is no HTTP");
        return;
    }
    const struct bytes status = bytes_after(all, sizeof "HTTP/1.1" - 1);
    if (!bytes_starts_with(status, bytes_of(" 200"))) {
        (void)snprintf(p->why.text, sizeof p->why.text, "HTTP%.*s",
                       status.size < 4 ? (int)status.size : 4,
                       (const char *)status.data);
        end(p, BYTES_NONE, p->why.text);
        return;
    }
    end(p, bytes_after(all, (size_t)(body - all.data) + 4), NULL);
}

/* --- the connection --- */

static void connect_next(struct page *p, int error);

static void ask(struct page *p)
{
    char line[512];
    const int size =
        snprintf(line, sizeof line, "GET %s HTTP/1.0\r\nHost: %s\r\n\r\n",
                 p->path, p->whom.host[0] != '\0' ? p->whom.host : "localhost");
    const struct bytes request = {(const uint8_t *)line, (size_t)size};
    p->asked = true;
    if (p->tls != NULL) {
        tls_session_send(p->tls, request, &p->out);
    } else {
        buf_append(&p->out, request);
    }
}

/* False: the page is gone. */
static bool flush(struct page *p)
{
    while (p->out.size > 0) {
        const ssize_t n = send(p->fd, p->out.data, p->out.size, MSG_NOSIGNAL);
        if (n < 0 && errno == EAGAIN) {
            break;
        }
        if (n < 0 && errno != EINTR) {
            end(p, BYTES_NONE, strerror(errno));
            return false;
        }
        p->out.size -= n > 0 ? (size_t)n : 0;
        memmove(p->out.data, p->out.data + (n > 0 ? n : 0), p->out.size);
    }
    loop_poll_want(p->poll, true, p->out.size > 0);
    return true;
}

/* What arrived; false: the page is gone. */
static bool take(struct page *p, struct bytes b)
{
    struct fault fault;
    if (p->tls == NULL) {
        buf_append(&p->in, b);
    } else if (tls_session_receive(p->tls, b, &p->in, &fault) != ST_OK) {
        end(p, BYTES_NONE, fault.text);
        return false;
    } else if (!p->asked && tls_session_is_open(p->tls)) {
        ask(p);
    } else {
        tls_session_send(p->tls, BYTES_NONE, &p->out);
    }
    if (p->in.size > PAGE_SIZE_MAX) {
        end(p, BYTES_NONE, "the page has no end");
        return false;
    }
    return true;
}

static void receive(struct page *p)
{
    uint8_t some[READ_SIZE];
    ssize_t n;
    while ((n = recv(p->fd, some, sizeof some, 0)) != 0) {
        if (n < 0 && errno == EAGAIN) {
            (void)flush(p);
            return;
        }
        if (n < 0 && errno != EINTR) {
            end(p, BYTES_NONE, strerror(errno));
            return;
        }
        if (n > 0 && !take(p, (struct bytes){some, (size_t)n})) {
            return;
        }
    }
    read_answer(p);
}

static void ready(void *arg, int fd)
{
    struct page *p = arg;
    int error = 0;
    socklen_t size = sizeof error;
    if (!p->connected) {
        if (getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &size) != 0 ||
            error != 0) {
            connect_next(p, error);
            return;
        }
        p->connected = true;
        if (p->whom.secure) {
            p->tls = tls_session_new(p->options.tls, p->whom.host);
            tls_session_send(p->tls, BYTES_NONE, &p->out);
        } else {
            ask(p);
        }
    }
    if (flush(p)) {
        receive(p);
    }
}

static socklen_t size_of(const union address *a)
{
    return a->any.sa_family == AF_UNIX    ? sizeof a->local
           : a->any.sa_family == AF_INET6 ? sizeof a->peer.v6
                                          : sizeof a->peer.v4;
}

static void connect_next(struct page *p, int error)
{
    while (p->next < p->count) {
        const union address *to = &p->list[p->next++];
        loop_poll_stop(p->poll);
        p->poll = NULL;
        if (p->fd >= 0) {
            (void)close(p->fd);
        }
        p->fd = socket(to->any.sa_family,
                       SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
        if (p->fd >= 0 && (connect(p->fd, &to->any, size_of(to)) == 0 ||
                           errno == EINPROGRESS)) {
            p->poll = loop_poll_start(p->loop, p->fd, ready, p);
            loop_poll_want(p->poll, false, true);
            return;
        }
        error = errno;
    }
    (void)snprintf(p->why.text, sizeof p->why.text, "cannot connect: %s",
                   strerror(error));
    end(p, BYTES_NONE, p->why.text);
}

static void looked_up(void *arg, const struct fault *fault,
                      const union peer_socket_address *list, size_t count)
{
    struct page *p = arg;
    p->lookup = NULL;
    if (fault != NULL) {
        end(p, BYTES_NONE, fault->text);
        return;
    }
    for (size_t i = 0; i < count; i++) {
        p->list[p->count++].peer = list[i];
    }
    connect_next(p, 0);
}

/* The beginning, where there is nothing to look up; else the limit. */
static void timer_fired(void *arg)
{
    struct page *p = arg;
    if (p->failed) {
        end(p, BYTES_NONE, p->why.text);
    } else if (p->next == 0 && p->count > 0 && p->lookup == NULL) {
        loop_timer_at(p->timer, loop_now_ns() + p->options.limit_ms * 1000000);
        connect_next(p, 0);
    } else {
        end(p, BYTES_NONE, "it takes too long");
    }
}

static void begin(struct page *p, const char *address)
{
    static const char local[] = "unix:";
    struct peer_addresses all;
    const bool is_local = strncmp(address, local, sizeof local - 1) == 0;
    if (is_local) {
        struct sockaddr_un *at = &p->list[0].local;
        at->sun_family = AF_UNIX;
        (void)snprintf(at->sun_path, sizeof at->sun_path, "%s",
                       address + sizeof local - 1);
        p->count = 1;
        loop_timer_at(p->timer, 0);
        return;
    }
    if (peer_addresses_parse(address, &all, &p->why) == ST_OK) {
        p->whom = all.list[0];
        if (p->whom.secure && p->options.tls == NULL) {
            (void)snprintf(p->why.text, sizeof p->why.text,
                           "there is no TLS here");
        } else if (peer_address_is_numeric(&p->whom, &p->list[0].peer)) {
            p->count = 1;
            loop_timer_at(p->timer, 0);
            return;
        } else if (peer_lookup_start(p->loop, &p->whom, looked_up, p,
                                     &p->lookup, &p->why) == ST_OK) {
            loop_timer_at(p->timer,
                          loop_now_ns() + p->options.limit_ms * 1000000);
            return;
        }
    }
    p->failed = true;
    loop_timer_at(p->timer, 0);
}

struct page *page_get(struct loop *l, const struct page_options *options)
{
    struct page *p = xcalloc(1, sizeof *p);
    p->loop = l;
    p->options = *options;
    p->fd = -1;
    (void)snprintf(p->path, sizeof p->path, "%s", options->path);
    p->timer = loop_timer_new(l, timer_fired, p);
    begin(p, options->address);
    p->options.address = p->options.path = NULL; /* were borrowed */
    return p;
}

double page_number(struct bytes page, const char *name)
{
    const char *at = page.size > 0 ? (const char *)page.data : "";
    const size_t size = strlen(name);
    while (*at != '\0') {
        if (strncmp(at, name, size) == 0 && at[size] == ' ') {
            return strtod(at + size, NULL);
        }
        at = strchrnul(at, '\n');
        at += *at == '\n';
    }
    return NAN;
}
