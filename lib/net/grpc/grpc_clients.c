/* Identifies the client of a connection, for the limits and the log. A client
 * is a user if the connection's user is known, and otherwise an address. */

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "lib/base/hmap.h"
#include "lib/net/grpc/grpc_clients.h"
#include "lib/net/grpc/grpc_internal.h"

void grpc_session_set_origin(struct grpc_session *s, uint64_t key, bool is_root)
{
    s->client = s->origin = key;
    s->is_local_root = is_root;
}

bool grpc_http_is_local_root(const struct grpc_http_request *r)
{
    return r->session->is_local_root;
}

uint64_t grpc_http_origin(const struct grpc_http_request *r)
{
    return r->session->origin;
}

void grpc_http_address(const struct grpc_http_request *r,
                       char ret[GRPC_HTTP_ADDRESS_SIZE])
{
    (void)snprintf(ret, GRPC_HTTP_ADDRESS_SIZE, "%.*s",
                   (int)r->session->address.size, r->session->address.text);
}

void grpc_call_set_user(struct grpc_call *c, struct bytes user)
{
    struct grpc_session *s = grpc_call_session(c);
    if (user.size > 0) {
        const size_t size =
            user.size < sizeof s->user ? user.size : sizeof s->user - 1;
        s->client = hash_bytes(user, 0);
        memcpy(s->user, user.data, size);
        s->user[size] = '\0';
    }
}

void grpc_session_report(const struct grpc_session *s, enum grpc_limit limit,
                         const char *format, ...)
{
    char text[320];
    const char *user =
        s->user[0] == '\0' && s->peer_name != NULL ? s->peer_name : s->user;
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    grpc_host_report_limit(s->host, limit, "%s" GRPC_CLIENT_TEXT "%.64s%s%.*s",
                           text, user, user[0] != '\0' ? " at " : "",
                           (int)s->address.size, s->address.text);
}

void grpc_call_report(const struct grpc_call *c, enum grpc_limit limit,
                      const char *text)
{
    grpc_session_report(grpc_call_session(c), limit, "%s", text);
}

void grpc_http_report(const struct grpc_http_request *r, enum grpc_limit limit,
                      const char *text)
{
    grpc_session_report(r->session, limit, "%s", text);
}

struct holder {
    struct grpc_session *session;
    size_t bytes;
};

/* Sorts by client, and each client's largest connection first. */
static int by_client(const void *x, const void *y)
{
    const struct holder *a = x, *b = y;
    const uint64_t m = a->session->client, n = b->session->client;
    return m != n ? (m > n) - (m < n)
                  : (a->bytes < b->bytes) - (a->bytes > b->bytes);
}

struct grpc_session *grpc_session_greediest(const struct grpc_host *h)
{
    struct buf list = {0};
    list_each (link, &h->sessions) {
        struct grpc_session *s = container_of(link, struct grpc_session, link);
        const struct holder one = {s, s->receiving};
        if (one.bytes > 0) {
            buf_append(&list, (struct bytes){(const void *)&one, sizeof one});
        }
    }
    struct holder *all = (void *)list.data;
    const size_t count = list.size / sizeof *all;
    struct grpc_session *greediest = NULL;
    size_t most = 0, sum = 0;
    must(count > 0);
    qsort(all, count, sizeof *all, by_client);
    for (size_t i = 0, first = 0; i < count; i++) {
        if (all[i].session->client != all[first].session->client) {
            first = i;
            sum = 0;
        }
        sum += all[i].bytes;
        if (sum > most) {
            most = sum;
            greediest = all[first].session;
        }
    }
    buf_fini(&list);
    return greediest;
}
