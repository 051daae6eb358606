/* One HTTP/1.0 request per connection. The response ends when the connection
 * closes. */

#include "cmd/ctl/top/http_get.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/net/connection.h"

#define PAGE_SIZE_MAX ((size_t)64 << 20)

struct page {
    struct page_options options;
    char request[600];
    struct connection *conn; /* NULL if the request could not be started */
    struct loop_timer *timer;
    struct buf in;
    struct fault why;
};

void page_drop(struct page *p)
{
    if (p == NULL) {
        return;
    }
    connection_close(p->conn);
    loop_timer_free(p->timer);
    buf_fini(&p->in);
    free(p);
}

static void end(struct page *p, struct bytes body, const char *why)
{
    p->options.done(p->options.arg, body, why);
    page_drop(p);
}

/* --- the response --- */

static void read_response(struct page *p)
{
    static const char blank[] = "\r\n\r\n";
    buf_append_byte(&p->in, 0);
    const struct bytes all = {p->in.data, p->in.size - 1};
    const uint8_t *body = memmem(all.data, all.size, blank, 4);
    const bool is_http = bytes_starts_with(all, bytes_of("HTTP/1."));
    if (body == NULL || !is_http) {
        end(p, BYTES_NONE, "the response is not HTTP");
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

static void opened(void *arg)
{
    struct page *p = arg;
    connection_write(p->conn, bytes_of(p->request));
}

static void received(void *arg, struct bytes data)
{
    struct page *p = arg;
    buf_append(&p->in, data);
    if (p->in.size > PAGE_SIZE_MAX) {
        end(p, BYTES_NONE, "the response is too large");
    }
}

static void ended(void *arg, const char *why)
{
    struct page *p = arg;
    if (why == NULL) {
        read_response(p);
        return;
    }
    if (p->conn->error != 0 && p->conn->tls_status == ST_OK) {
        peer_why(&p->why, "%s%s",
                 p->conn->state == CONNECTION_DIALING ? "cannot connect: " : "",
                 strerror(p->conn->error));
        why = p->why.text;
    }
    end(p, BYTES_NONE, why);
}

static void timer_fired(void *arg)
{
    struct page *p = arg;
    end(p, BYTES_NONE, p->conn != NULL ? "timed out" : p->why.text);
}

struct page *page_get(struct loop *l, const struct page_options *options)
{
    struct page *p = xcalloc(1, sizeof *p);
    struct peer_address to;
    p->options = *options;
    p->timer = loop_timer_new(l, timer_fired, p);
    enum status st = peer_address_parse(options->address, &to, &p->why);
    if (st == ST_OK && to.secure && options->tls == NULL) {
        st = fault_set(&p->why, ST_INVALID,
                       "the endpoint requires TLS, but this command has no TLS "
                       "settings: give --cacert");
    }
    if (st != ST_OK) {
        loop_timer_at(p->timer, 0);
        return p;
    }
    const struct connection_options o = {.address = &to,
                                         .tls = to.secure ? options->tls : NULL,
                                         .on_open = opened,
                                         .on_data = received,
                                         .on_end = ended,
                                         .arg = p};
    (void)snprintf(p->request, sizeof p->request,
                   "GET %s HTTP/1.0\r\nHost: %s\r\n\r\n", options->path,
                   to.host);
    p->conn = connection_open(l, &o);
    loop_timer_at(p->timer, loop_now_ns() + options->limit_ms * 1000000);
    return p;
}

double page_number(struct bytes page, const char *name, const char *label)
{
    const char *line = page.size > 0 ? (const char *)page.data : "";
    const size_t name_size = strlen(name);
    double sum = NAN;
    while (*line != '\0') {
        const size_t size = strcspn(line, "\n");
        const char *value = memrchr(line, ' ', size);
        if (value != NULL && strncmp(line, name, name_size) == 0 &&
            strcspn(line, "{ ") == name_size &&
            (label == NULL ||
             memmem(line, size, label, strlen(label)) != NULL)) {
            sum = (isnan(sum) ? 0 : sum) + strtod(value, NULL);
        }
        line += size + (line[size] == '\n');
    }
    return sum;
}
