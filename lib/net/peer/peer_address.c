/* Addresses of peers: their text, and what it stands for. */

#include "lib/net/peer/peer_address.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include <uv.h>

#include "lib/base/hmap.h"
#include "lib/base/must.h"
#include "lib/net/loop_internal.h"

void peer_why(struct fault *ret, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    (void)vsnprintf(ret->text, sizeof ret->text, format, args);
    va_end(args);
}

socklen_t peer_address_size(const union peer_socket_address *a)
{
    return a->any.sa_family == AF_UNIX    ? sizeof a->local
           : a->any.sa_family == AF_INET6 ? sizeof a->v6
                                          : sizeof a->v4;
}

uint16_t peer_address_port(const union peer_socket_address *a)
{
    return a->any.sa_family == AF_INET    ? ntohs(a->v4.sin_port)
           : a->any.sa_family == AF_INET6 ? ntohs(a->v6.sin6_port)
                                          : 0;
}

bool peer_address_is_any(const union peer_socket_address *a)
{
    return a->any.sa_family == AF_INET
               ? a->v4.sin_addr.s_addr == INADDR_ANY
               : a->any.sa_family == AF_INET6 &&
                     IN6_IS_ADDR_UNSPECIFIED(&a->v6.sin6_addr);
}

static bool copy_part(struct bytes from, char *to, size_t room)
{
    if (from.size == 0 || from.size >= room) {
        return false;
    }
    memcpy(to, from.data, from.size);
    to[from.size] = 0;
    return true;
}

static bool is_port(const char *text)
{
    for (const char *c = text; *c != 0; c++) {
        if (*c < '0' || *c > '9') {
            return false;
        }
    }
    return strtoul(text, NULL, 10) <= UINT16_MAX;
}

static bool is_host(struct bytes host)
{
    for (size_t i = 0; i < host.size; i++) {
        /* Blanks, slashes and the like: an URL, or a list gone wrong. */
        if (host.data[i] <= ' ' || host.data[i] == '/' ||
            host.data[i] >= 0x7f) {
            return false;
        }
    }
    return true;
}

/* As in etcd, unixs://localhost:2380 is the file "localhost:2380", and the
 * certificate must name that file, without its directory and port. */
static enum status parse_path(struct bytes path, bool secure,
                              struct peer_address *ret, struct fault *reterr)
{
    *ret = (struct peer_address){.host = "localhost", .secure = secure};
    if (!copy_part(path, ret->path, sizeof ret->path)) {
        return fault_set(reterr, ST_INVALID,
                         "invalid socket path '%.*s': too %s", (int)path.size,
                         (const char *)path.data,
                         path.size > 0 ? "long" : "short");
    }
    memcpy(ret->text, ret->path, sizeof ret->path);
    const char *slash = strrchr(ret->path, '/');
    const char *name = slash != NULL ? slash + 1 : ret->path;
    if (secure && strcspn(name, ":") > 0) {
        (void)snprintf(ret->host, sizeof ret->host, "%.*s",
                       (int)strcspn(name, ":"), name);
    }
    return ST_OK;
}

static bool parse_host_port(struct bytes text, struct peer_address *ret)
{
    const struct bytes scheme = bytes_of("https://");
    *ret = (struct peer_address){.secure = bytes_starts_with(text, scheme)};
    if (ret->secure) {
        text = bytes_after(text, scheme.size);
    }
    const uint8_t *colon =
        text.size > 0 ? memrchr(text.data, ':', text.size) : NULL;
    if (colon == NULL) {
        return false;
    }
    struct bytes host = {text.data, (size_t)(colon - text.data)};
    const struct bytes port = bytes_after(text, host.size + 1);
    if (host.size >= 2 && host.data[0] == '[' &&
        host.data[host.size - 1] == ']') {
        host = (struct bytes){host.data + 1, host.size - 2};
    } else if (host.size > 0 && memchr(host.data, ':', host.size) != NULL) {
        return false; /* v6 without brackets: where does it end? */
    }
    return is_host(host) && copy_part(text, ret->text, sizeof ret->text) &&
           copy_part(host, ret->host, sizeof ret->host) &&
           copy_part(port, ret->port, sizeof ret->port) && is_port(ret->port);
}

static enum status parse_one(struct bytes text, struct peer_address *ret,
                             struct fault *reterr)
{
    const bool secure = bytes_starts_with(text, bytes_of("unixs://"));
    const struct bytes scheme = bytes_of(secure ? "unixs://" : "unix://");
    if (bytes_starts_with(text, scheme)) {
        return parse_path(bytes_after(text, scheme.size), secure, ret, reterr);
    }
    return parse_host_port(text, ret)
               ? ST_OK
               : fault_set(reterr, ST_INVALID,
                           "'%.*s' is not an address (host:port)",
                           (int)text.size, (const char *)text.data);
}

enum status peer_addresses_parse(const char *text, struct peer_addresses *ret,
                                 struct fault *reterr)
{
    ret->count = 0;
    if (strlen(text) > PEER_ADDRESSES_SIZE_MAX) {
        return fault_set(reterr, ST_INVALID,
                         "the list of peer URLs is longer than %d bytes; give "
                         "fewer or shorter URLs",
                         PEER_ADDRESSES_SIZE_MAX);
    }
    for (const char *at = text;;) {
        const char *end = strchrnul(at, ',');
        const struct bytes one = {(const uint8_t *)at, (size_t)(end - at)};
        if (ret->count == PEER_ADDRESSES_MAX) {
            return fault_set(reterr, ST_TOO_MANY, "more than %d addresses",
                             PEER_ADDRESSES_MAX);
        }
        const enum status st = parse_one(one, &ret->list[ret->count], reterr);
        if (st != ST_OK) {
            return st;
        }
        ret->count++;
        if (*end == 0) {
            return ST_OK;
        }
        at = end + 1;
    }
}

enum status peer_address_parse(const char *text, struct peer_address *ret,
                               struct fault *reterr)
{
    static const char local[] = "unix:";
    if (strncmp(text, local, sizeof local - 1) == 0) {
        return parse_path(bytes_of(text + sizeof local - 1), false, ret,
                          reterr);
    }
    struct peer_addresses all;
    const enum status st = peer_addresses_parse(text, &all, reterr);
    if (st != ST_OK) {
        return st;
    }
    *ret = all.list[0];
    return all.count == 1 ? ST_OK
                          : fault_set(reterr, ST_INVALID,
                                      "'%s' is more than one address", text);
}

bool peer_address_is_missing(const union peer_socket_address *a)
{
    /* Use any free port, so that a starting server is not disturbed. */
    union peer_socket_address at = *a;
    if (at.any.sa_family == AF_INET) {
        at.v4.sin_port = 0;
    } else if (at.any.sa_family == AF_INET6) {
        at.v6.sin6_port = 0;
    } else {
        return false;
    }
    const int fd = socket(at.any.sa_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return false;
    }
    const int error =
        bind(fd, &at.any, peer_address_size(&at)) == 0 ? 0 : errno;
    (void)close(fd);
    return error == EADDRNOTAVAIL;
}

bool peer_address_is_numeric(const struct peer_address *address,
                             union peer_socket_address *ret)
{
    if (address->path[0] != '\0') {
        ret->local.sun_family = AF_UNIX;
        memcpy(ret->local.sun_path, address->path, sizeof address->path);
        return true;
    }
    const int port = (int)strtoul(address->port, NULL, 10);
    union peer_socket_address parsed; /* libuv writes on failure, too */
    if (uv_ip4_addr(address->host, port, &parsed.v4) != 0 &&
        uv_ip6_addr(address->host, port, &parsed.v6) != 0) {
        return false;
    }
    *ret = parsed;
    return true;
}

void peer_address_text(const struct sockaddr *address,
                       char text[PEER_ADDRESS_TEXT_SIZE])
{
    char host[48];
    const union peer_socket_address *a = (const void *)address;
    if (address->sa_family == AF_INET &&
        uv_ip4_name(&a->v4, host, sizeof host) == 0) {
        (void)snprintf(text, PEER_ADDRESS_TEXT_SIZE, "%s:%u", host,
                       ntohs(a->v4.sin_port));
    } else if (address->sa_family == AF_UNIX) { /* a client's has no name */
        (void)snprintf(text, PEER_ADDRESS_TEXT_SIZE, "%.108s",
                       a->local.sun_path[0] != '\0' ? a->local.sun_path
                                                    : "a unix socket");
    } else if (address->sa_family == AF_INET6 &&
               IN6_IS_ADDR_V4MAPPED(&a->v6.sin6_addr) &&
               uv_inet_ntop(AF_INET, &a->v6.sin6_addr.s6_addr[12], host,
                            sizeof host) == 0) {
        (void)snprintf(text, PEER_ADDRESS_TEXT_SIZE, "%s:%u", host,
                       ntohs(a->v6.sin6_port));
    } else if (address->sa_family == AF_INET6 &&
               uv_ip6_name(&a->v6, host, sizeof host) == 0) {
        (void)snprintf(text, PEER_ADDRESS_TEXT_SIZE, "[%s]:%u", host,
                       ntohs(a->v6.sin6_port));
    } else {
        (void)snprintf(text, PEER_ADDRESS_TEXT_SIZE, "unknown address");
    }
}

/* --- names --- */

const struct addrinfo peer_lookup_hints = {.ai_family = AF_UNSPEC,
                                           .ai_socktype = SOCK_STREAM,
                                           .ai_flags = AI_NUMERICSERV};

size_t peer_lookup_result(const char *host, int error, struct addrinfo *list,
                          union peer_socket_address ret[PEER_LOOKUP_MAX],
                          struct fault *reterr)
{
    size_t count = 0;
    for (const struct addrinfo *i = list; i != NULL && count < PEER_LOOKUP_MAX;
         i = i->ai_next) {
        if ((i->ai_family == AF_INET || i->ai_family == AF_INET6) &&
            i->ai_addrlen <= sizeof ret[0]) {
            memcpy(&ret[count++], i->ai_addr, i->ai_addrlen);
        }
    }
    uv_freeaddrinfo(list);
    if (count == 0 && reterr != NULL) {
        peer_why(reterr, "cannot resolve '%s': %s", host,
                 uv_strerror(error != 0 ? error : UV_EAI_NODATA));
    }
    return count;
}

enum status peer_address_lookup(struct loop *l,
                                const struct peer_address *address,
                                union peer_socket_address *ret,
                                struct fault *reterr)
{
    if (peer_address_is_numeric(address, ret)) {
        return ST_OK;
    }
    uv_getaddrinfo_t uv = {0}; /* without a callback libuv waits */
    union peer_socket_address list[PEER_LOOKUP_MAX];
    const int error = uv_getaddrinfo(&l->uv, &uv, NULL, address->host,
                                     address->port, &peer_lookup_hints);
    const size_t count =
        peer_lookup_result(address->host, error, uv.addrinfo, list, reterr);
    if (count == 0) {
        /* Some systems leave "localhost" to an NSS module, which a static
         * program cannot load. */
        struct peer_address loopback = *address;
        (void)snprintf(loopback.host, sizeof loopback.host, "127.0.0.1");
        return strcmp(address->host, "localhost") == 0 &&
                       peer_address_is_numeric(&loopback, ret)
                   ? ST_OK
                   : ST_IO;
    }
    size_t chosen = 0;
    while (chosen < count && list[chosen].any.sa_family != AF_INET) {
        chosen++;
    }
    *ret = list[chosen < count ? chosen : 0];
    return ST_OK;
}

uint64_t peer_address_key(const union peer_socket_address *a)
{
    struct bytes host = BYTES_NONE;
    if (a->any.sa_family == AF_INET) {
        host = (struct bytes){(const uint8_t *)&a->v4.sin_addr, 4};
    } else if (a->any.sa_family == AF_INET6) {
        const size_t skip = IN6_IS_ADDR_V4MAPPED(&a->v6.sin6_addr) ? 12 : 0;
        host = (struct bytes){a->v6.sin6_addr.s6_addr + skip, 16 - skip};
    }
    return hash_bytes(host, 1);
}
