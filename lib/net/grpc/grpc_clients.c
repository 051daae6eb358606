/* Adds up the memory that a client holds in all of its connections. A client is
 * a user if the connection's user is known, and otherwise an address. */

#include <stdlib.h>

#include "lib/base/hmap.h"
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

static struct grpc_session *session_of(const struct grpc_call *c)
{
    return c->session != NULL ? c->session : c->local_session;
}

uint64_t grpc_call_client(struct grpc_call *c, struct bytes user)
{
    struct grpc_session *s = session_of(c);
    if (s != NULL && user.size > 0) {
        s->client = hash_bytes(user, 0);
    }
    return s != NULL ? s->client : 0;
}

static size_t unsent_bytes(const struct grpc_session *s)
{
    return s->waiting + (s->h2 == NULL ? s->out.size : 0);
}

size_t grpc_call_client_unsent(const struct grpc_call *c, size_t small)
{
    const struct grpc_session *own = session_of(c);
    size_t sum = 0;
    /* host->waiting leaves out HTTP/1, which only local calls respond with. */
    if (own == NULL || (c->session != NULL && own->host->waiting <= small)) {
        return 0;
    }
    list_each (link, &own->host->sessions) {
        const struct grpc_session *s =
            container_of(link, struct grpc_session, link);
        sum += s->client == own->client ? unsent_bytes(s) : 0;
    }
    return sum;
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

struct grpc_session *grpc_session_greediest(const struct grpc_host *h,
                                            bool waiting)
{
    struct buf list = {0};
    list_each (link, &h->sessions) {
        struct grpc_session *s = container_of(link, struct grpc_session, link);
        const struct holder one = {s, waiting ? s->waiting : s->receiving};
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
