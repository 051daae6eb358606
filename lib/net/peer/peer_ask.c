/* Asking: connect, one frame, one frame back, on a loop of its own. */

#include "lib/net/peer/peer_ask.h"

#include <errno.h>
#include <netdb.h>

#include "lib/net/connection.h"
#include "lib/net/peer/peer_frame.h"
#include "lib/net/routes.h"

struct asking {
    const struct peer_address *whom;
    const struct bytes *question; /* NULL: the handshake only */
    struct loop *loop;
    struct connection *conn;
    struct buf in, *answer;
    bool is_over, timed_out;
    enum status status;
    struct fault *why;
};

static void finish(struct asking *a, enum status st)
{
    a->is_over = true;
    a->status = st;
    loop_stop(a->loop);
}

static void finish_by_error(struct asking *a, int error)
{
    const char *doing = a->conn->state == CONNECTION_DIALING ? "connect to"
                        : a->conn->unsent.size > 0           ? "ask"
                                                   : "get a response from";
    const enum status st =
        fault_sys(a->why, error, "cannot %s %s", doing, a->whom->text);
    finish(a, st == ST_DENIED ? ST_IO : st); /* a firewall is no refusal */
}

static void opened(void *arg)
{
    struct asking *a = arg;
    uint8_t header[PEER_HEADER_SIZE];
    if (a->question == NULL) {
        finish(a, ST_OK);
        return;
    }
    peer_header_put(header, PEER_FRAME_QUERY, *a->question);
    connection_write(a->conn, (struct bytes){header, sizeof header});
    connection_write(a->conn, *a->question);
}

static void received(void *arg, struct bytes data)
{
    struct asking *a = arg;
    struct peer_header header;
    buf_append(&a->in, data);
    if (a->is_over || a->in.size < PEER_HEADER_SIZE) {
        return;
    }
    const enum status st =
        peer_header_read(a->in.data, PEER_INFO_SIZE_MAX, &header, a->why);
    if (st != ST_OK) {
        finish(a, st);
        return;
    }
    if (a->in.size - PEER_HEADER_SIZE < header.size) {
        return;
    }
    const struct bytes body = {a->in.data + PEER_HEADER_SIZE, header.size};
    struct peer_reject reject;
    if (header.type == PEER_FRAME_REJECT &&
        peer_reject_read(body, &reject, a->why) == ST_OK) {
        finish(a, fault_set(a->why, ST_DENIED, "%s: %s", a->whom->text,
                            reject.text));
    } else if (header.type == PEER_FRAME_INFO &&
               peer_header_matches(a->in.data, body)) {
        buf_append(a->answer, body);
        finish(a, ST_OK);
    } else {
        finish(a, fault_set(a->why, ST_INVALID, "%s does not respond",
                            a->whom->text));
    }
}

static void ended(void *arg, const char *why)
{
    struct asking *a = arg;
    if (a->is_over) {
        return;
    }
    if (why == NULL) {
        finish(a, fault_set(a->why, ST_INVALID, "%s does not accept queries",
                            a->whom->text));
    } else if (a->conn->tls_status != ST_OK) {
        finish(a, fault_set(a->why, a->conn->tls_status, "%s: %s",
                            a->whom->text, why));
    } else {
        finish_by_error(a, a->conn->error);
    }
}

static void timer_fired(void *arg)
{
    struct asking *a = arg;
    if (!a->is_over) {
        a->timed_out = true;
        finish_by_error(a, ETIMEDOUT);
    }
}

/* One connection, with TLS if `tls` is given.  question NULL: the handshake
 * only.  *ret_dropped: it was accepted, and closed without a byte. */
static enum status attempt(const struct peer_address *whom,
                           const union peer_socket_address *at,
                           const struct bytes *question, int64_t timeout_ms,
                           struct tls *tls, struct buf *ret, bool *ret_dropped,
                           struct fault *reterr)
{
    struct asking a = {
        .whom = whom, .question = question, .answer = ret, .why = reterr};
    const struct connection_options options = {.address = whom,
                                               .at = at,
                                               .tls = tls,
                                               .on_open = opened,
                                               .on_data = received,
                                               .on_end = ended,
                                               .arg = &a};
    *ret_dropped = false;
    const enum status st = loop_new(&(struct loop_options){0}, &a.loop, reterr);
    if (st != ST_OK) {
        return st;
    }
    struct loop_timer *timer = loop_timer_new(a.loop, timer_fired, &a);
    loop_timer_at(timer, loop_now_ns() + timeout_ms * 1000000);
    a.conn = connection_open(a.loop, &options);
    loop_run(a.loop);
    const bool was_cut = a.conn->state != CONNECTION_DIALING &&
                         a.status != ST_OK && !a.timed_out;
    const bool speaks_tls = tls != NULL && connection_heard_tls(a.conn);
    *ret_dropped = was_cut && a.conn->first_byte < 0;
    connection_close(a.conn);
    loop_timer_free(timer);
    loop_free(a.loop);
    buf_fini(&a.in);
    return was_cut && speaks_tls ? ST_DENIED : a.status;
}

/* A handshake in which nothing is shown or verified.  An accepted connection
 * proves less: the kernel accepts for a process that hangs, and a proxy for one
 * that is down. */
static bool serves_tls(const struct peer_address *whom,
                       const union peer_socket_address *at, int64_t timeout_ms)
{
    struct tls *tls = NULL;
    struct fault unused;
    bool dropped;
    if (tls_new(&(struct tls_options){.verify = false}, &tls, &unused) !=
        ST_OK) {
        return false;
    }
    const enum status st =
        attempt(whom, at, NULL, timeout_ms, tls, NULL, &dropped, &unused);
    tls_free(tls);
    return st == ST_OK || st == ST_DENIED;
}

static enum status ask_at(const struct peer_address *whom,
                          const union peer_socket_address *at,
                          struct bytes question, int64_t timeout_ms,
                          struct tls *tls, struct buf *ret,
                          struct fault *reterr)
{
    if (whom->secure && tls == NULL) {
        return fault_set(
            reterr, serves_tls(whom, at, timeout_ms) ? ST_DENIED : ST_INVALID,
            "the peer %s serves TLS, but this member has no peer certificates: "
            "set --peer-cert-file and --peer-trusted-ca-file",
            whom->text);
    }
    bool dropped;
    const enum status st =
        attempt(whom, at, &question, timeout_ms, whom->secure ? tls : NULL, ret,
                &dropped, reterr);
    return dropped && !whom->secure && serves_tls(whom, at, timeout_ms)
               ? fault_set(reterr, ST_DENIED,
                           "%s serves TLS, but its URL has %s://", whom->text,
                           whom->path[0] != '\0' ? "unix" : "http")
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
    union peer_socket_address at;
    struct peer_address dialed = *whom;
    (void)routes_find(whom, &dialed);
    if (peer_address_is_numeric(&dialed, &at)) {
        return ask_at(whom, &at, question, timeout_ms, tls, ret, reterr);
    }
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    struct addrinfo *list = NULL;
    const int unknown = getaddrinfo(dialed.host, dialed.port, &hints, &list);
    if (unknown != 0) {
        return fault_set(reterr, ST_NOT_FOUND, "cannot resolve %s: %s",
                         dialed.host, gai_strerror(unknown));
    }
    enum status st = ST_NOT_FOUND;
    for (const struct addrinfo *i = list; i != NULL && st != ST_OK;
         i = i->ai_next) {
        struct fault why = {{0}};
        memcpy(&at, i->ai_addr, i->ai_addrlen);
        st = keep_refusal(
            st, ask_at(whom, &at, question, timeout_ms, tls, ret, &why), &why,
            reterr);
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
