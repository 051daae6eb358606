#include "lib/pki/request.h"

#include <inttypes.h>
#include <stdlib.h>

#include "lib/base/text.h"
#include "lib/net/connection.h"
#include "lib/pki/certificates.h"
#include "lib/pki/fields.h"
#include "lib/pki/files.h"

#define RESPONSE_SIZE_MAX ((size_t)4 << 20)

static const struct {
    enum status status;
    int http;
} codes[] = {{ST_OK, 200},
             {ST_INVALID, 400},
             {ST_DENIED, 403},
             {ST_EXISTS, 409},
             {ST_MEMBER_NOT_FOUND, 410}};

int pki_http_status(enum status st)
{
    for (size_t i = 0; i < count_of(codes); i++) {
        if (codes[i].status == st) {
            return codes[i].http;
        }
    }
    return 503;
}

struct exchange {
    struct pki_request *request;
    struct loop *loop;
    struct connection *conn;
    struct buf in;
    struct fault why; /* why the request failed; "": the response is in `in` */
};

static void opened(void *arg)
{
    struct exchange *x = arg;
    struct pki_request *q = x->request;
    union peer_socket_address local;
    socklen_t size = sizeof local;
    if (getsockname(x->conn->fd, &local.any, &size) == 0) {
        (void)getnameinfo(&local.any, size, q->local_host, sizeof q->local_host,
                          NULL, 0, NI_NUMERICHOST);
    }
    struct buf out = {0};
    buf_printf(&out, "POST /%s HTTP/1.0\r\nContent-Length: %zu\r\n\r\n",
               q->operation, q->body.size);
    buf_append(&out, q->body);
    connection_write(x->conn, buf_bytes(&out));
    buf_fini(&out);
}

static void ended(void *arg, const char *why)
{
    struct exchange *x = arg;
    if (why != NULL) {
        peer_why(&x->why, "%s", why);
    }
    loop_stop(x->loop);
}

static void received(void *arg, struct bytes data)
{
    struct exchange *x = arg;
    buf_append(&x->in, data);
    if (x->in.size > RESPONSE_SIZE_MAX) {
        ended(x, "the response is too large");
    }
}

static void timed_out(void *arg)
{
    ended(arg, "no response in time");
}

static enum status parse(const char *address, struct buf *in,
                         struct buf *response, struct fault *reterr)
{
    static const char length[] = "\r\ncontent-length:";
    const char *head = fields_text(in);
    const char *end = strstr(head, "\r\n\r\n");
    const char *size = strcasestr(head, length);
    if (strncmp(head, "HTTP/1.", 7) != 0 || end == NULL || size == NULL ||
        size > end ||
        strtoull(size + sizeof length - 1, NULL, 10) !=
            in->size - (size_t)(end + 4 - head)) {
        return fault_set(reterr, ST_IO,
                         "%s sent no complete response; check that this is the "
                         "address at which a member accepts 'keelfs join'",
                         address);
    }
    buf_append(response, bytes_after(buf_bytes(in), (size_t)(end + 4 - head)));
    const long http = strtol(head + 8, NULL, 10);
    enum status st = ST_BUSY;
    for (size_t i = 0; i < count_of(codes); i++) {
        st = codes[i].http == http ? codes[i].status : st;
    }
    if (st == ST_OK) {
        return ST_OK;
    }
    return fields_has(response, "error", "")
               ? fault_set(reterr, ST_IO, "%s is not an enrollment port",
                           address)
               : fault_set(reterr, st, "%s", fields_get(response, "error"));
}

static enum status open_tls(const struct pki_request *q, struct tls **ret,
                            struct fault *reterr)
{
    char cert[PATH_MAX], key[PATH_MAX], trusted[PATH_MAX];
    struct tls_options o = {.version_min = TLS_1_3};
    if (q->dir != NULL) {
        o.cert_file =
            pki_path(q->dir, q->cert != NULL ? q->cert : PKI_CERT, cert);
        o.key_file = pki_path(q->dir, PKI_KEY, key);
        o.ca_file = pki_path(
            q->dir, q->trusted != NULL ? q->trusted : PKI_TRUSTED, trusted);
        o.verify = true;
        o.server_name = PKI_MEMBER_HOST;
    }
    return tls_new(&o, ret, reterr) == ST_OK ? ST_OK : ST_INVALID;
}

enum status pki_ask(const char *address, struct pki_request *q,
                    struct buf *response, struct fault *reterr)
{
    struct exchange x = {.request = q};
    struct peer_address to;
    struct tls *tls = NULL;
    buf_clear(response);
    enum status st = peer_address_parse(address, &to, reterr);
    if (st == ST_OK) {
        st = open_tls(q, &tls, reterr);
    }
    if (st == ST_OK) {
        st = loop_new(&(struct loop_options){.spin_us = 0}, &x.loop, reterr);
    }
    if (st == ST_OK) {
        struct loop_timer *timer = loop_timer_new(x.loop, timed_out, &x);
        loop_timer_at(timer, loop_now_ns() + q->timeout_ms * 1000000);
        x.conn = connection_open(
            x.loop, &(struct connection_options){.address = &to,
                                                 .tls = tls,
                                                 .on_open = opened,
                                                 .on_data = received,
                                                 .on_end = ended,
                                                 .arg = &x});
        loop_run(x.loop);
        connection_close(x.conn);
        loop_timer_free(timer);
        loop_free(x.loop);
        st = x.why.text[0] != '\0'
                 ? fault_set(reterr, ST_IO, "%s: %s", address, x.why.text)
                 : parse(address, &x.in, response, reterr);
    }
    tls_free(tls);
    buf_fini(&x.in);
    return st;
}

void pki_write_address(const char *host, int64_t port, struct buf *to)
{
    const bool is_v6 = strchr(host, ':') != NULL;
    buf_printf(to, "%s%s%s:%" PRId64, is_v6 ? "[" : "", host, is_v6 ? "]" : "",
               port);
}

bool pki_write_enrollment(const char *peer_url, struct buf *to)
{
    struct peer_addresses all;
    struct fault unused;
    if (peer_addresses_parse(peer_url, &all, &unused) != ST_OK ||
        !all.list[0].secure || all.list[0].path[0] != '\0') {
        return false;
    }
    pki_write_address(all.list[0].host, strtol(all.list[0].port, NULL, 10) + 1,
                      to);
    return true;
}
