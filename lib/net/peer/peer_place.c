/* All name lookups for one certificate run as one job on libuv's thread pool,
 * because they block and cannot be interrupted. */

#include "lib/net/peer/peer_place.h"

#include <arpa/inet.h>
#include <netdb.h>
#include <stdatomic.h>
#include <stdio.h>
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
    char address[NI_MAXHOST]; /* `from` as text */
    struct buf names;         /* the certificate's host names: "a\0*.b\0" */
    char certificate[256];
    bool known;
    atomic_bool cancelled;
    void (*done)(void *arg, const struct fault *why_not);
    void *arg;
};

/* Writes the address as text; an IPv4-mapped IPv6 address is written as
 * IPv4. */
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

/* The pattern "*.b" matches every name that ends with ".b". */
static bool matches(const char *name, const char *pattern)
{
    const bool is_wildcard = strncmp(pattern, "*.", 2) == 0;
    const size_t size = strlen(pattern + is_wildcard);
    size_t name_size = strlen(name);
    name_size -= name_size > 0 && name[name_size - 1] == '.';
    return size > 0 && (is_wildcard ? name_size > size : name_size == size) &&
           strncasecmp(name + name_size - size, pattern + is_wildcard, size) ==
               0;
}

/* Returns true if test(arg, name) holds for one of the certificate's hosts. */
static bool any_host(const struct peer_place *p, const char *arg,
                     bool (*test)(const char *arg, const char *name))
{
    bool found = false;
    for (size_t at = 0; !found && !p->cancelled && at < p->names.size;) {
        const char *name = (const char *)p->names.data + at;
        found = test(arg, name);
        at += strlen(name) + 1;
    }
    return found;
}

static bool has_address(const char *address, const char *name)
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

/* Searches /etc/hosts directly. Go, and so etcd, finds the names on every line
 * for an address, whereas libc returns only the names on the first line. */
static bool is_in_hosts_file(const struct peer_place *p)
{
    static const char space[] = " \t\r\n";
    FILE *f = fopen(_PATH_HOSTS, "re");
    char *line = NULL;
    size_t capacity = 0;
    bool found = false;
    while (f != NULL && !found && getline(&line, &capacity, f) > 0) {
        char *rest;
        line[strcspn(line, "#")] = '\0';
        const char *word = strtok_r(line, space, &rest);
        const bool is_our_line =
            word != NULL && strcasecmp(word, p->address) == 0;
        while (is_our_line && !found &&
               (word = strtok_r(NULL, space, &rest)) != NULL) {
            found = any_host(p, word, matches);
        }
    }
    free(line);
    if (f != NULL) {
        (void)fclose(f); /* read-only, so no data can be lost */
    }
    return found;
}

static bool is_in_reverse_lookup(const struct peer_place *p)
{
    const int family = strchr(p->address, ':') != NULL ? AF_INET6 : AF_INET;
    struct in6_addr raw;
    struct hostent entry, *found = NULL;
    char memory[16384];
    int error;
    if (inet_pton(family, p->address, &raw) != 1 ||
        gethostbyaddr_r(&raw, family == AF_INET ? 4 : sizeof raw, family,
                        &entry, memory, sizeof memory, &found, &error) != 0 ||
        found == NULL) {
        return false;
    }
    bool known = any_host(p, entry.h_name, matches);
    for (char **alias = entry.h_aliases; !known && *alias != NULL; alias++) {
        known = any_host(p, *alias, matches);
    }
    return known;
}

static void run_lookups(uv_work_t *uv)
{
    struct peer_place *p = container_of(uv, struct peer_place, uv);
    p->known = is_in_hosts_file(p) || is_in_reverse_lookup(p) ||
               any_host(p, p->address, has_address);
}

static void lookups_done(uv_work_t *uv, int status)
{
    (void)status; /* the job is never passed to uv_cancel() */
    struct peer_place *p = container_of(uv, struct peer_place, uv);
    if (!p->cancelled) {
        struct fault why;
        loop_count_event(p->loop);
        peer_why(&why,
                 "refused the certificate %s: it lists neither the address %s, "
                 "from which the peer connected, nor a host name that resolves "
                 "to that address; to disable this check, use "
                 "--peer-skip-client-san-verification",
                 p->certificate, p->address);
        p->done(p->arg, p->known ? NULL : &why);
    }
    buf_fini(&p->names);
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
    tls_session_hosts(tls, &p->names);
    tls_session_certificate(tls, p->certificate, sizeof p->certificate);
    must(uv_queue_work(&l->uv, &p->uv, run_lookups, lookups_done) == 0);
    return p;
}

void peer_place_cancel(struct peer_place *p)
{
    if (p != NULL) {
        p->cancelled = true;
    }
}
