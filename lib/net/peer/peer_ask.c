/* Asking: connect, one frame, one frame back. */

#include "lib/net/peer/peer_ask.h"

#include <errno.h>
#include <netdb.h>
#include <poll.h>
#include <unistd.h>

#include "lib/net/loop.h"
#include "lib/net/peer/peer_address.h"
#include "lib/net/peer/peer_frame.h"

struct asking {
    const struct peer_address *whom;
    struct tls_session *tls; /* NULL: none */
    struct buf in;           /* came, not read yet */
    int fd;
    int64_t end_ns;
    bool has_spoken, speaks_tls; /* the other side */
};

/* The first byte of a TLS record (RFC 8446, 5.1). */
#define RECORD_ALERT     0x15
#define RECORD_HANDSHAKE 0x16

static enum status met(const struct asking *a, int error, const char *doing,
                       struct fault *reterr)
{
    const enum status st = fault_sys(reterr, error, "cannot %s %s:%s", doing,
                                     a->whom->host, a->whom->port);
    return st == ST_DENIED ? ST_IO : st; /* a local firewall is no refusal */
}

/* 0, or what went wrong. */
static int wait_for(const struct asking *a, short events)
{
    struct pollfd p = {.fd = a->fd, .events = events};
    int left_ms = 1;
    while (left_ms > 0) {
        left_ms = (int)((a->end_ns - loop_now_ns()) / 1000000) + 1;
        const int n = left_ms > 0 ? poll(&p, 1, left_ms) : 0;
        if (n > 0) {
            return 0;
        }
        if (n < 0 && errno != EINTR) {
            return errno;
        }
        left_ms = n < 0 ? left_ms : 0;
    }
    return ETIMEDOUT;
}

static enum status send_all(const struct asking *a, struct bytes what,
                            struct fault *reterr)
{
    while (what.size > 0) {
        const ssize_t n = send(a->fd, what.data, what.size, MSG_NOSIGNAL);
        int error = n < 0 ? errno : 0;
        if (error == EAGAIN) {
            error = wait_for(a, POLLOUT);
        }
        if (error != 0 && error != EINTR) {
            return met(a, error, "ask", reterr);
        }
        what = bytes_after(what, n > 0 ? (size_t)n : 0);
    }
    return ST_OK;
}

/* Some bytes, as they come. */
static enum status receive(const struct asking *a, uint8_t *to, size_t size,
                           size_t *ret, struct fault *reterr)
{
    for (;;) {
        const ssize_t n = recv(a->fd, to, size, 0);
        int error = n < 0 ? errno : 0;
        if (n > 0) {
            *ret = (size_t)n;
            return ST_OK;
        }
        if (n == 0) {
            return fault_set(reterr, ST_INVALID, "%s:%s answers no questions",
                             a->whom->host, a->whom->port);
        }
        if (error == EAGAIN) {
            error = wait_for(a, POLLIN);
        }
        if (error != 0 && error != EINTR) {
            return met(a, error, "get an answer from", reterr);
        }
    }
}

/* --- with TLS --- */

static enum status send_sealed(const struct asking *a, struct bytes what,
                               struct fault *reterr)
{
    struct buf sealed = {0};
    tls_session_send(a->tls, what, &sealed);
    const enum status st = send_all(a, buf_bytes(&sealed), reterr);
    buf_fini(&sealed);
    return st;
}

/* Takes what comes next; it may be the handshake's. */
static enum status take_some(struct asking *a, struct fault *reterr)
{
    uint8_t some[4096];
    size_t size = 0;
    struct fault why;
    enum status st = receive(a, some, sizeof some, &size, reterr);
    if (st != ST_OK) {
        return st;
    }
    if (!a->has_spoken) {
        a->has_spoken = true;
        a->speaks_tls = a->tls != NULL && (some[0] == RECORD_ALERT ||
                                           some[0] == RECORD_HANDSHAKE);
    }
    if (a->tls == NULL) {
        buf_append(&a->in, (struct bytes){some, size});
        return ST_OK;
    }
    st = tls_session_receive(a->tls, (struct bytes){some, size}, &a->in, &why);
    struct fault unheard;
    const enum status sent = send_sealed(a, BYTES_NONE, &unheard);
    if (st == ST_OK && sent != ST_OK) {
        *reterr = unheard;
        return sent;
    }
    return st == ST_OK ? ST_OK
                       : fault_set(reterr, st, "%s:%s: %s", a->whom->host,
                                   a->whom->port, why.text);
}

static enum status shake(struct asking *a, struct fault *reterr)
{
    enum status st = send_sealed(a, BYTES_NONE, reterr);
    while (st == ST_OK && !tls_session_is_open(a->tls)) {
        st = take_some(a, reterr);
    }
    return st;
}

/* --- a question and its answer --- */

static enum status write_all(const struct asking *a, struct bytes what,
                             struct fault *reterr)
{
    return a->tls != NULL ? send_sealed(a, what, reterr)
                          : send_all(a, what, reterr);
}

static enum status read_all(struct asking *a, uint8_t *to, size_t size,
                            struct fault *reterr)
{
    enum status st = ST_OK;
    while (st == ST_OK && a->in.size < size) {
        st = take_some(a, reterr);
    }
    if (st == ST_OK) {
        memcpy(to, a->in.data, size);
        a->in.size -= size;
        memmove(a->in.data, a->in.data + size, a->in.size);
    }
    return st;
}

static enum status exchange(struct asking *a, struct bytes question,
                            struct buf *ret, struct fault *reterr)
{
    uint8_t header[PEER_HEADER_SIZE];
    struct peer_header answer;
    peer_header_put(header, PEER_FRAME_QUERY, question);
    enum status st =
        write_all(a, (struct bytes){header, sizeof header}, reterr);
    if (st == ST_OK) {
        st = write_all(a, question, reterr);
    }
    if (st == ST_OK) {
        st = read_all(a, header, sizeof header, reterr);
    }
    if (st == ST_OK) {
        st = peer_header_read(header, PEER_INFO_SIZE_MAX, &answer, reterr);
    }
    if (st != ST_OK) {
        return st;
    }
    const size_t before = ret->size;
    st = read_all(a, buf_extend(ret, answer.size), answer.size, reterr);
    const struct bytes body = bytes_after(buf_bytes(ret), before);
    if (st == ST_OK && (answer.type != PEER_FRAME_INFO ||
                        !peer_header_matches(header, body))) {
        st = fault_set(reterr, ST_INVALID, "%s:%s gives no answer",
                       a->whom->host, a->whom->port);
    }
    if (st != ST_OK) {
        buf_resize(ret, before);
    }
    return st;
}

static enum status connect_to(struct asking *a, const struct addrinfo *info,
                              struct fault *reterr)
{
    a->fd =
        socket(info->ai_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (a->fd < 0) {
        return met(a, errno, "connect to", reterr);
    }
    int error =
        connect(a->fd, info->ai_addr, info->ai_addrlen) == 0 ? 0 : errno;
    if (error == EINPROGRESS) {
        socklen_t size = sizeof error;
        error = wait_for(a, POLLOUT);
        if (error == 0 &&
            getsockopt(a->fd, SOL_SOCKET, SO_ERROR, &error, &size) != 0) {
            error = errno;
        }
    }
    return error == 0 ? ST_OK : met(a, error, "connect to", reterr);
}

/* One connection, with TLS if `tls` is given.  question NULL: the handshake
 * only.  *ret_dropped: it was accepted, and closed without a byte. */
static enum status attempt(const struct peer_address *whom,
                           const struct addrinfo *info,
                           const struct bytes *question, int64_t timeout_ms,
                           struct tls *tls, struct buf *ret, bool *ret_dropped,
                           struct fault *reterr)
{
    struct asking a = {
        .whom = whom, .fd = -1, .end_ns = loop_now_ns() + timeout_ms * 1000000};
    a.tls = tls != NULL ? tls_session_new(tls, whom->host) : NULL;
    enum status st = connect_to(&a, info, reterr);
    const bool connected = st == ST_OK;
    if (st == ST_OK && a.tls != NULL) {
        st = shake(&a, reterr);
    }
    if (st == ST_OK && question != NULL) {
        st = exchange(&a, *question, ret, reterr);
    }
    const bool ended = connected && st != ST_OK && loop_now_ns() < a.end_ns;
    *ret_dropped = ended && !a.has_spoken;
    if (a.fd >= 0) {
        (void)close(a.fd);
    }
    tls_session_free(a.tls);
    buf_fini(&a.in);
    return ended && a.speaks_tls ? ST_DENIED : st;
}

/* A handshake in which nothing is shown or verified.  An accepted connection
 * proves less: the kernel accepts for a process that hangs, and a proxy for one
 * that is down. */
static bool serves_tls(const struct peer_address *whom,
                       const struct addrinfo *info, int64_t timeout_ms)
{
    struct tls *tls = NULL;
    struct fault unused;
    bool dropped;
    if (tls_new(&(struct tls_options){.verify = false}, &tls, &unused) !=
        ST_OK) {
        return false;
    }
    const enum status st =
        attempt(whom, info, NULL, timeout_ms, tls, NULL, &dropped, &unused);
    tls_free(tls);
    return st == ST_OK || st == ST_DENIED;
}

static enum status ask_at(const struct peer_address *whom,
                          const struct addrinfo *info, struct bytes question,
                          int64_t timeout_ms, struct tls *tls, struct buf *ret,
                          struct fault *reterr)
{
    if (whom->secure && tls == NULL) {
        return fault_set(
            reterr, serves_tls(whom, info, timeout_ms) ? ST_DENIED : ST_INVALID,
            "%s:%s serves TLS, and this member has no certificates "
            "(--peer-cert-file, --peer-trusted-ca-file)",
            whom->host, whom->port);
    }
    bool dropped;
    const enum status st =
        attempt(whom, info, &question, timeout_ms, whom->secure ? tls : NULL,
                ret, &dropped, reterr);
    return dropped && !whom->secure && serves_tls(whom, info, timeout_ms)
               ? fault_set(reterr, ST_DENIED,
                           "%s:%s serves TLS, but its URL has http://",
                           whom->host, whom->port)
               : st;
}

/* A refusal says more than a later address that fails. */
static enum status keep_refusal(enum status before, enum status st,
                                const struct fault *why, struct fault *reterr)
{
    if (st == ST_OK) {
        return st;
    }
    if (before == ST_DENIED) {
        return before;
    }
    *reterr = *why;
    return st;
}

static enum status ask_one(const struct peer_address *whom,
                           struct bytes question, int64_t timeout_ms,
                           struct tls *tls, struct buf *ret,
                           struct fault *reterr)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    struct addrinfo *list = NULL;
    const int unknown = getaddrinfo(whom->host, whom->port, &hints, &list);
    if (unknown != 0) {
        return fault_set(reterr, ST_NOT_FOUND, "cannot look up %s: %s",
                         whom->host, gai_strerror(unknown));
    }
    enum status st = ST_NOT_FOUND;
    for (const struct addrinfo *i = list; i != NULL && st != ST_OK;
         i = i->ai_next) {
        struct fault why = {{0}};
        st = keep_refusal(st,
                          ask_at(whom, i, question, timeout_ms, tls, ret, &why),
                          &why, reterr);
    }
    freeaddrinfo(list);
    return st;
}

enum status peer_ask(const char *addresses, struct bytes question,
                     int64_t timeout_ms, struct tls *tls, struct buf *ret,
                     struct fault *reterr)
{
    struct peer_addresses list;
    enum status st = peer_addresses_parse(addresses, &list, reterr);
    if (st != ST_OK) {
        return st;
    }
    for (size_t i = 0; i < list.count; i++) {
        struct fault why = {{0}};
        st = keep_refusal(
            st, ask_one(&list.list[i], question, timeout_ms, tls, ret, &why),
            &why, reterr);
        if (st == ST_OK) {
            break;
        }
    }
    return st;
}
