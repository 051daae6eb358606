/* Names are looked up by one job on the pool, for none of it can be stopped. */

#include "lib/net/peer/peer_place.h"

#include <netdb.h>
#include <stdlib.h>
#include <string.h>
#include <uv.h>

#include "lib/base/must.h"
#include "lib/net/loop_internal.h"
#include "lib/net/peer/peer_conn.h"

struct peer_place {
    uv_work_t uv;
    struct loop *loop;
    union peer_socket_address from;
    char address[NI_MAXHOST]; /* its text */
    char names[1024];         /* hosts of the certificate, "a,*.b" */
    char whose[256];
    bool known, cancelled;
    void (*done)(void *arg, const struct fault *why_not);
    void *arg;
};

/* A v4 address that came through a v6 socket is a v4 address. */
static void write_address(const union peer_socket_address *a, char *to,
                          size_t size)
{
    static const char mapped[] = "::ffff:";
    if (getnameinfo(&a->any, peer_address_size(a), to, (socklen_t)size, NULL, 0,
                    NI_NUMERICHOST) != 0) {
        to[0] = '\0';
    } else if (strncmp(to, mapped, sizeof mapped - 1) == 0 &&
               strchr(to, '.') != NULL) {
        memmove(to, to + sizeof mapped - 1, strlen(to) + 1 - sizeof mapped + 1);
    }
}

/* "*.b" holds what ends with ".b". */
static bool fits(const char *name, const char *pattern)
{
    const size_t name_size = strlen(name);
    const size_t size = strlen(pattern) - 1;
    return pattern[0] == '*'
               ? name_size > size &&
                     strcasecmp(name + name_size - size, pattern + 1) == 0
               : strcasecmp(name, pattern) == 0;
}

static bool has_address(const char *name, const char *address)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    struct addrinfo *list = NULL;
    bool found = false;
    if (name[0] == '*' || getaddrinfo(name, NULL, &hints, &list) != 0) {
        return false;
    }
    for (const struct addrinfo *i = list; i != NULL && !found; i = i->ai_next) {
        union peer_socket_address one = {0};
        char text[NI_MAXHOST];
        if (i->ai_addrlen <= sizeof one) {
            memcpy(&one, i->ai_addr, i->ai_addrlen);
            write_address(&one, text, sizeof text);
            found = strcmp(text, address) == 0;
        }
    }
    freeaddrinfo(list);
    return found;
}

static void look(uv_work_t *uv)
{
    struct peer_place *p = container_of(uv, struct peer_place, uv);
    char own[NI_MAXHOST] = "";
    char names[sizeof p->names];
    if (getnameinfo(&p->from.any, peer_address_size(&p->from), own, sizeof own,
                    NULL, 0, NI_NAMEREQD) != 0) {
        own[0] = '\0'; /* it has none */
    }
    for (int with_lookups = 0; with_lookups < 2 && !p->known; with_lookups++) {
        memcpy(names, p->names, sizeof names);
        char *rest = names;
        const char *name;
        while (!p->known && (name = strsep(&rest, ",")) != NULL) {
            p->known = name[0] != '\0' &&
                       (with_lookups != 0 ? has_address(name, p->address)
                                          : fits(own, name));
        }
    }
}

static void looked(uv_work_t *uv, int status)
{
    (void)status; /* it is never cancelled */
    struct peer_place *p = container_of(uv, struct peer_place, uv);
    if (!p->cancelled) {
        struct fault why;
        loop_count_event(p->loop);
        peer_why(&why,
                 "refused the certificate %s: it does not name the address %s, "
                 "nor a host that has it (--peer-skip-client-san-verification)",
                 p->whose, p->address);
        p->done(p->arg, p->known ? NULL : &why);
    }
    free(p);
}

struct peer_place *peer_place_check(
    struct loop *l, struct tls_session *tls, const struct sockaddr *from,
    void (*done)(void *arg, const struct fault *why_not), void *arg)
{
    struct peer_place *p = xcalloc(1, sizeof *p);
    p->loop = l;
    p->done = done;
    p->arg = arg;
    memcpy(&p->from, from,
           from->sa_family == AF_INET ? sizeof p->from.v4 : sizeof p->from.v6);
    write_address(&p->from, p->address, sizeof p->address);
    if (tls_session_is_for(tls, p->address)) {
        free(p);
        return NULL;
    }
    tls_session_hosts(tls, p->names, sizeof p->names);
    tls_session_certificate(tls, p->whose, sizeof p->whose);
    must(uv_queue_work(&l->uv, &p->uv, look, looked) == 0);
    return p;
}

void peer_place_cancel(struct peer_place *p)
{
    if (p != NULL) {
        p->cancelled = true;
    }
}
