/* Fetching HTTP pages from a server on the same loop. */

#include "lib/net/http/http_fetch.h"

#include <netdb.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "lib/base/must.h"
#include "tests/support/test.h"

struct world {
    struct loop *loop;
    int listener;
    struct loop_poll *poll, *conn;
    const char *answer;
    char text[256]; /* the page, or the error */
};

static void asked(void *arg, int fd)
{
    struct world *w = arg;
    char request[512];
    EXPECT(read(fd, request, sizeof request) > 0);
    EXPECT(strncmp(request, "GET /metrics HTTP/1.0\r\n", 23) == 0);
    EXPECT_INT(write(fd, w->answer, strlen(w->answer)), strlen(w->answer));
    loop_poll_stop(w->conn);
    (void)close(fd);
}

/* One connection at a time. */
static void connected(void *arg, int fd)
{
    struct world *w = arg;
    const int conn = accept(fd, NULL, NULL);
    must(conn >= 0);
    w->conn = loop_poll_start(w->loop, conn, asked, w);
}

static void done(void *arg, struct bytes body, const char *why)
{
    struct world *w = arg;
    (void)snprintf(w->text, sizeof w->text, "%.*s%s",
                   why != NULL ? 0 : (int)body.size, (const char *)body.data,
                   why != NULL ? why : "");
    loop_stop(w->loop);
}

static void ask(struct world *w, const char *address, int64_t limit_ms)
{
    const struct http_fetch_options options = {.address = address,
                                               .path = "/metrics",
                                               .limit_ms = limit_ms,
                                               .size_max = 100,
                                               .done = done,
                                               .arg = w};
    (void)http_fetch(w->loop, &options);
    loop_run(w->loop);
}

/* Listens at 127.0.0.1; returns the port. */
static unsigned begin(struct world *w)
{
    struct sockaddr_in at = {.sin_family = AF_INET,
                             .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t size = sizeof at;
    const struct loop_options options = {0};
    struct fault fault;
    must(loop_new(&options, &w->loop, &fault) == ST_OK);
    w->listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    must(bind(w->listener, (struct sockaddr *)&at, size) == 0);
    must(listen(w->listener, 4) == 0);
    must(getsockname(w->listener, (struct sockaddr *)&at, &size) == 0);
    return ntohs(at.sin_port);
}

/* Replaces libc's function. Every name has two addresses, and nothing listens
 * at the first. */
int getaddrinfo(const char *name, const char *port,
                const struct addrinfo *hints, struct addrinfo **ret)
{
    struct addrinfo *list = NULL;
    (void)name;
    (void)hints;
    for (uint32_t host = INADDR_LOOPBACK; host < INADDR_LOOPBACK + 2; host++) {
        struct addrinfo *one =
            xcalloc(1, sizeof *one + sizeof(struct sockaddr_in));
        struct sockaddr_in *at = (struct sockaddr_in *)(void *)(one + 1);
        at->sin_family = AF_INET;
        at->sin_port = htons((uint16_t)strtoul(port, NULL, 10));
        at->sin_addr.s_addr = htonl(host);
        one->ai_family = AF_INET;
        one->ai_socktype = SOCK_STREAM;
        one->ai_addr = (struct sockaddr *)at;
        one->ai_addrlen = sizeof *at;
        one->ai_next = list;
        list = one;
    }
    *ret = list;
    return 0;
}

static void end(struct world *w)
{
    loop_poll_stop(w->poll);
    (void)close(w->listener);
    loop_free(w->loop);
}

/* A name may have an IPv4 and an IPv6 address, and the server may listen at
 * only one. */
TEST(page, all_addresses_of_a_name_are_tried)
{
    struct world w = {.answer = "HTTP/1.1 200 OK\r\nA: b\r\n\r\na 1\n"};
    char address[64];
    (void)snprintf(address, sizeof address, "name:%u", begin(&w));
    w.poll = loop_poll_start(w.loop, w.listener, connected, &w);
    ask(&w, address, 5000);
    EXPECT_TEXT(w.text, "a 1\n");
    end(&w);
}

TEST(page, what_is_no_page_says_why)
{
    struct world w = {.answer = "HTTP/1.1 404 Not Found\r\n\r\nnothing"};
    char address[64];
    const unsigned port = begin(&w);
    (void)snprintf(address, sizeof address, "127.0.0.1:%u", port);
    ask(&w, address, 50); /* the connection is never accepted */
    EXPECT_TEXT(w.text, "no response in time");
    (void)close(accept(w.listener, NULL, NULL));
    w.poll = loop_poll_start(w.loop, w.listener, connected, &w);
    ask(&w, address, 5000);
    EXPECT_TEXT(w.text, "HTTP 404");
    w.answer = "SSH-2.0\r\n\r\n";
    ask(&w, address, 5000);
    EXPECT_TEXT(w.text, "the response is not HTTP");
    w.answer = "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\na 1";
    ask(&w, address, 5000);
    EXPECT_TEXT(w.text, "the response is incomplete");
    ask(&w, "nonsense", 5000);
    EXPECT_TEXT(w.text, "'nonsense' is not an address (host:port)");
    (void)snprintf(address, sizeof address, "https://127.0.0.1:%u", port);
    ask(&w, address, 5000);
    EXPECT_TEXT(w.text, "the endpoint requires TLS, but this command has no "
                        "TLS settings: give --cacert");
    loop_poll_stop(w.poll);
    w.poll = NULL;
    (void)close(w.listener);
    w.listener = dup(0);
    (void)snprintf(address, sizeof address, "127.0.0.1:%u", port);
    ask(&w, address, 5000);
    EXPECT_TEXT(w.text, "cannot connect: connection refused");
    end(&w);
}
