/* HTTP/1.1 against RFC 9112, and on a session. */

#include <stdio.h>

#include "lib/base/must.h"
#include "lib/net/http/http1.h"
#include "tests/lib/net/grpc_rig.h"

static const struct http1_limits limits = {.head_max = 200, .body_max = 10};

/* "GET / 0 close", "400", or "more". */
static const char *parse(const char *text, size_t size, char to[64])
{
    struct http1_request q;
    size_t used = 0;
    int status = 0;
    uint8_t joined[512];
    switch (http1_parse((struct bytes){(const uint8_t *)text, size}, &limits,
                        &q, &used, &status)) {
    case HTTP1_INCOMPLETE:
        (void)snprintf(to, 64, "%s", q.expects_continue ? "continue" : "more");
        break;
    case HTTP1_BAD:
        (void)snprintf(to, 64, "%d", status);
        break;
    case HTTP1_FOREIGN:
        (void)snprintf(to, 64, "foreign");
        break;
    case HTTP1_REQUEST:
        if (q.chunked) {
            memcpy(joined, q.body.data, q.body.size);
            q.body = (struct bytes){joined, http1_join(joined, q.body.size)};
        }
        (void)snprintf(to, 64, "%.*s %.*s '%.*s' %s +%zu", (int)q.method.size,
                       (const char *)q.method.data, (int)q.target.size,
                       (const char *)q.target.data, (int)q.body.size,
                       (const char *)q.body.data,
                       q.keep_alive ? "keep" : "close", size - used);
        break;
    }
    return to;
}

#define CHUNKED                                                                \
    "POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: Chunked\r\n\r\n"

/* What a proxy and we understand differently is a smuggled request. */
TEST(http1, requests_are_taken_or_refused_as_the_rfc_has_it)
{
    static const struct {
        const char *text, *wanted;
    } rows[] = {
        {"GET / HTTP/1.1\r\nHost: a\r\n\r\n", "GET / '' keep +0"},
        {"\r\nGET / HTTP/1.1\r\nHost: a\r\n\r\n", "GET / '' keep +0"},
        {"GET / HTTP/1.1\nHost: a\n\n", "GET / '' keep +0"},
        {"GET / HTTP/1.0\r\n\r\n", "GET / '' close +0"},
        {"GET / HTTP/1.0\r\nConnection: Keep-Alive\r\n\r\n",
         "GET / '' keep +0"},
        {"GET / HTTP/1.1\r\nHost: a\r\nConnection: x, close\r\n\r\n",
         "GET / '' close +0"},
        {"POST /v3 HTTP/1.1\r\nHost: a\r\ncontent-length: 3\r\n\r\nabcGET",
         "POST /v3 'abc' keep +3"},
        {"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\nab", "more"},
        {"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n"
         "Expect: 100-continue\r\n\r\n",
         "continue"},
        {"GET / HTTP/1.1\r\n\r\n", "400"},
        {"GET / HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n", "400"},
        {"GET /\r\n\r\n", "400"},
        {"GET / HTTP/2.0x\r\n\r\n", "400"},
        {"GET / HTTP/2.0\r\n\r\n", "505"},
        {"SOME OTHER PREFACE\r\n\r\n", "foreign"},
        {"GET  / HTTP/1.1\r\nHost: a\r\n\r\n", "400"},
        {"GET / HTTP/1.1 \r\nHost: a\r\n\r\n", "400"},
        {"GET / HTTP/2.0\r\nHost: a\r\n\r\n", "505"},
        {"G@T / HTTP/1.1\r\nHost: a\r\n\r\n", "400"},
        {"GET /a\x01 HTTP/1.1\r\nHost: a\r\n\r\n", "400"},
        {"GET / HTTP/1.1\r\nHost : a\r\n\r\n", "400"},
        {"GET / HTTP/1.1\r\nHost: a\r\n folded\r\n\r\n", "400"},
        {"GET / HTTP/1.1\r\nHost: a\r\nx: \x7f\r\n\r\n", "400"},
        {"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 11\r\n\r\n", "413"},
        {"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 1, 1\r\n\r\n", "400"},
        {"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: +1\r\n\r\n", "400"},
        {"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\n"
         "Content-Length: 2\r\n\r\n",
         "400"},
        {"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 99999999999999999999"
         "\r\n\r\n",
         "400"},
        {CHUNKED, "more"},
        {CHUNKED "0\r\n\r\nGET", "POST / '' keep +3"},
        {CHUNKED "2\r\nab\r\n1;x=y\r\nc\r\n0\r\nx: y\r\n\r\n",
         "POST / 'abc' keep +0"},
        {CHUNKED "A\r\n0123456789\r\n0\r\n\r\n", "POST / '0123456789' keep +0"},
        {CHUNKED "b\r\n", "more"},
        {CHUNKED "b\r\n0123456789a\r\n", "413"},
        {CHUNKED "2\r\nabc\r\n0\r\n\r\n", "400"},
        {CHUNKED "-1\r\n", "400"},
        {CHUNKED "\r\n", "400"},
        {CHUNKED "123456789\r\n", "400"},
        {"POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: gzip\r\n\r\n",
         "501"},
        {"POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n"
         "Transfer-Encoding: chunked\r\n\r\n",
         "501"},
        {"POST / HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n", "400"},
        {"POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n"
         "Content-Length: 1\r\n\r\n",
         "400"},
        {"\x16\x03\x01\x02\n\r\n", "400"}, /* TLS */
    };
    for (size_t i = 0; i < count_of(rows); i++) {
        char got[64];
        EXPECT_TEXT(parse(rows[i].text, strlen(rows[i].text), got),
                    rows[i].wanted);
    }
}

/* Wherever a read ends, the answer is the same, and never too early. */
TEST(http1, a_request_may_arrive_byte_by_byte)
{
    static const char text[] =
        "POST /v3 HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\nabc";
    char got[64];
    for (size_t size = 0; size < sizeof text - 1; size++) {
        EXPECT_TEXT(parse(text, size, got), "more");
    }
    EXPECT_TEXT(parse(text, sizeof text - 1, got), "POST /v3 'abc' keep +0");
    static const char chunks[] = CHUNKED "1\r\na\r\n0\r\n\r\n";
    for (size_t size = 0; size < sizeof chunks - 1; size++) {
        EXPECT_TEXT(parse(chunks, size, got), "more");
    }
    EXPECT_TEXT(parse(chunks, sizeof chunks - 1, got), "POST / 'a' keep +0");
}

/* Each is read again with every arrival. */
TEST(http1, chunks_are_to_be_few)
{
    struct buf text = {0};
    const struct http1_limits large = {200, 1 << 20};
    struct http1_request q;
    size_t used;
    int status = 0;
    buf_append(&text, bytes_of(CHUNKED));
    for (int i = 0; i < 40; i++) {
        buf_append(&text, bytes_of("1\r\na\r\n"));
    }
    EXPECT_INT(http1_parse(buf_bytes(&text), &large, &q, &used, &status),
               HTTP1_INCOMPLETE);
    buf_append(&text, bytes_of("1\r\na\r\n"));
    EXPECT_INT(http1_parse(buf_bytes(&text), &large, &q, &used, &status),
               HTTP1_BAD);
    EXPECT_INT(status, 413);
    buf_fini(&text);
}

static void begin(struct grpc_rig *r, const char *request)
{
    grpc_rig_begin(r);
    nghttp2_session_del(r->client);
    r->client = NULL;
    EXPECT(grpc_rig_give(r, bytes_of(request)));
    grpc_rig_pump(r);
}

#define PIECES "POST /pieces HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n"

TEST(http1, an_answer_may_come_in_pieces)
{
    struct grpc_rig r;
    static uint8_t much[512 << 10];
    const struct bytes piece = {much, sizeof much};
    begin(&r, PIECES "GET /b HTTP/1.1\r\nHost: x\r\n\r\n");
    EXPECT(grpc_http_add(r.page, bytes_of("one")));
    EXPECT(grpc_http_add(r.page, BYTES_NONE)); /* no end */
    grpc_rig_pump(&r);
    EXPECT_BYTES(buf_bytes(&r.raw),
                 bytes_of("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n"
                          "Content-Type: text/plain\r\n\r\n3\r\none\r\n"));
    EXPECT(!grpc_http_add(r.page, piece));
    grpc_rig_pump(&r);
    buf_clear(&r.raw);
    EXPECT_TEXT(r.trace, "POST /pieces 0;writable ");
    grpc_http_end(r.page);
    grpc_rig_pump(&r);
    EXPECT_INT(memcmp(r.raw.data, "0\r\n\r\nHTTP/1.1 200", 17), 0);
    EXPECT_TEXT(r.trace, "POST /pieces 0;writable GET /b 0;");
    grpc_rig_end(&r);
    /* Its end is the connection's where chunks are not known. */
    begin(&r, "POST /pieces HTTP/1.0\r\nConnection: keep-alive\r\n\r\n");
    (void)grpc_http_add(r.page, bytes_of("one"));
    grpc_http_end(r.page);
    grpc_rig_pump(&r);
    EXPECT_BYTES(buf_bytes(&r.raw),
                 bytes_of("HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\n"
                          "Connection: close\r\n\r\none"));
    EXPECT(grpc_session_is_over(r.session));
    grpc_rig_end(&r);
}

/* Danger: a watcher whose client has gone would be kept until its next event.
 */
TEST(http1, who_hangs_up_during_the_pieces_has_gone)
{
    struct grpc_rig r;
    begin(&r, PIECES);
    grpc_session_receive_end(r.session);
    EXPECT_TEXT(r.trace, "POST /pieces 0;gone ");
    grpc_rig_pump(&r);
    EXPECT(grpc_session_is_over(r.session));
    grpc_rig_end(&r);
}

/* Danger: bodies on many connections are no call's, and were counted nowhere.
 */
TEST(http1, half_received_bodies_have_a_limit_together)
{
    struct grpc_rig r;
    struct grpc_limits l;
    grpc_limits_default(&l);
    l.receiving_max = 1000;
    grpc_rig_begin_with(&r, &l);
    nghttp2_session_del(r.client);
    r.client = NULL;
    struct buf body = {0};
    buf_append(&body, bytes_of("POST / HTTP/1.1\r\nHost: a\r\n"
                               "Content-Length: 2000\r\n\r\n"));
    buf_resize(&body, 1001);
    EXPECT(!grpc_rig_give(&r, buf_bytes(&body)));
    grpc_rig_pump(&r);
    EXPECT_INT(memcmp(r.raw.data, "HTTP/1.1 503 ", 13), 0);
    EXPECT_INT(r.host.receiving, 0);
    buf_fini(&body);
    grpc_rig_end(&r);
}

TEST(http1, heads_have_a_limit)
{
    char text[512], got[64];
    for (int size = 190; size <= 210; size++) {
        (void)snprintf(text, sizeof text, "GET / HTTP/1.1\r\nHost: a\r\nx: %*s",
                       size - 32, "y\r\n\r\n");
        EXPECT_INT(strlen(text), size - 4);
        EXPECT_TEXT(parse(text, strlen(text), got),
                    strlen(text) <= 200 ? "GET / '' keep +0" : "431");
    }
    /* Without an end: refused as soon as it is too long. */
    memset(text, 'a', sizeof text);
    EXPECT_TEXT(parse(text, 200, got), "more");
    EXPECT_TEXT(parse(text, 201, got), "431");
}

/* curl, probes and Prometheus on the port of gRPC. */
TEST(http1, requests_on_one_connection_are_answered_in_order)
{
    struct grpc_rig r;
    grpc_rig_begin(&r);
    nghttp2_session_del(r.client);
    r.client = NULL;
    EXPECT(grpc_rig_give(&r, bytes_of("P"))); /* could become either */
    EXPECT(grpc_rig_give(&r, bytes_of("OST /a HTTP/1.1\r\nHost: x\r\n"
                                      "Content-Length: 2\r\n\r\nhiGET /b "
                                      "HTTP/1.1\r\nHost: x\r\n\r\nHEAD")));
    grpc_rig_pump(&r);
    EXPECT_TEXT(r.trace, "POST /a 2;GET /b 0;");
    EXPECT(!grpc_rig_give(
        &r, bytes_of(" /c HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")));
    grpc_rig_pump(&r);
    EXPECT_BYTES(buf_bytes(&r.raw),
                 bytes_of("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n"
                          "Content-Type: text/plain\r\n\r\n/a"
                          "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n"
                          "Content-Type: text/plain\r\n\r\n/b"
                          "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n"
                          "Content-Type: text/plain\r\n"
                          "Connection: close\r\n\r\n"));
    EXPECT(grpc_session_is_over(r.session));
    grpc_rig_end(&r);
}

/* A value of a megabyte over a slow line: it may take minutes. */
TEST(http1, a_body_that_goes_on_is_waited_for)
{
    const int64_t second = 1000000000;
    struct grpc_rig r;
    begin(&r, "POST /a HTTP/1.1\r\nHost: x\r\nContent-Length: 1000000\r\n\r\n");
    static uint8_t much[40000];
    for (int i = 0; i < 25; i++) {
        EXPECT_TEXT(r.trace, "");
        r.now_ns += 9 * second;
        EXPECT(grpc_session_tick(r.session, r.now_ns));
        EXPECT(grpc_rig_give(&r, (struct bytes){much, sizeof much}));
    }
    grpc_rig_pump(&r);
    EXPECT_TEXT(r.trace, "POST /a 1000000;");
    grpc_rig_end(&r);
    begin(&r, "POST /a HTTP/1.1\r\nHost: x\r\nContent-Length: 1000000\r\n\r\n");
    for (int i = 0; i < 2; i++) { /* one that hardly does */
        r.now_ns += 6 * second;
        EXPECT(grpc_session_tick(r.session, r.now_ns));
        (void)grpc_rig_give(&r, (struct bytes){much, 10});
    }
    grpc_rig_pump(&r);
    EXPECT_INT(memcmp(r.raw.data, "HTTP/1.1 408 ", 13), 0);
    grpc_rig_end(&r);
}

/* Thirty bytes may ask for kilobytes: answers wait until some were sent. */
TEST(http1, pipelined_requests_are_answered_as_the_client_reads)
{
    struct grpc_rig r;
    grpc_rig_begin(&r);
    nghttp2_session_del(r.client);
    r.client = NULL;
    struct buf requests = {0}, out = {0};
    for (int i = 0; i < 2000; i++) {
        buf_append(&requests, bytes_of("GET / HTTP/1.1\r\nHost: a\r\n\r\n"));
    }
    EXPECT(grpc_rig_give(&r, buf_bytes(&requests)));
    EXPECT(grpc_session_is_busy(r.session));
    size_t answers = 0;
    for (int pulls = 0; grpc_session_has_output(r.session); pulls++) {
        buf_clear(&out);
        grpc_session_pull(r.session, &out, (size_t)64 << 10);
        EXPECT(out.size <= (size_t)70 << 10);
        answers += out.size;
        EXPECT(pulls < 100);
    }
    EXPECT(!grpc_session_is_busy(r.session));
    EXPECT_INT(answers, 2000 * strlen("HTTP/1.1 200 OK\r\nContent-Length: 1\r\n"
                                      "Content-Type: text/plain\r\n\r\n/"));
    buf_fini(&requests);
    buf_fini(&out);
    grpc_rig_end(&r);
}

/* Slow-loris: a head that never ends, and connections that are kept for
 * nothing. */
TEST(http1, slow_and_idle_clients_are_closed)
{
    const int64_t second = 1000000000;
    struct grpc_rig r;
    grpc_rig_begin(&r);
    nghttp2_session_del(r.client);
    r.client = NULL;
    EXPECT(grpc_rig_give(&r, bytes_of("GET / HT")));
    EXPECT(grpc_session_tick(r.session, r.now_ns + 10 * second - 1));
    EXPECT(!grpc_session_has_output(r.session));
    EXPECT(grpc_session_tick(r.session, r.now_ns + 10 * second));
    grpc_rig_pump(&r);
    EXPECT_INT(memcmp(r.raw.data, "HTTP/1.1 408 ", 13), 0);
    EXPECT(grpc_session_is_over(r.session));
    grpc_rig_end(&r);

    grpc_rig_begin(&r);
    nghttp2_session_del(r.client);
    r.client = NULL;
    EXPECT(grpc_rig_give(&r, bytes_of("GET / HTTP/1.1\r\nHost: x\r\n\r\n")));
    r.now_ns += 100 * second; /* an unsent response keeps it open */
    EXPECT(grpc_session_tick(r.session, r.now_ns));
    grpc_rig_pump(&r);
    EXPECT(grpc_session_tick(r.session, r.now_ns + 60 * second - 1));
    EXPECT(!grpc_session_tick(r.session, r.now_ns + 60 * second));
    grpc_rig_end(&r);
}
