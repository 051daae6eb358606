/* Addresses of peers: their text, and what it stands for. */

#include "lib/net/peer/peer_address.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <uv.h>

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

static bool parse_one(struct bytes text, struct peer_address *ret)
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
    return is_host(host) && copy_part(host, ret->host, sizeof ret->host) &&
           copy_part(port, ret->port, sizeof ret->port) && is_port(ret->port);
}

enum status peer_addresses_parse(const char *text, struct peer_addresses *ret,
                                 struct fault *reterr)
{
    ret->count = 0;
    if (strlen(text) > PEER_ADDRESSES_SIZE_MAX) {
        return fault_set(reterr, ST_INVALID, "addresses longer than %d bytes",
                         PEER_ADDRESSES_SIZE_MAX);
    }
    for (const char *at = text;;) {
        const char *end = strchrnul(at, ',');
        const struct bytes one = {(const uint8_t *)at, (size_t)(end - at)};
        if (ret->count == PEER_ADDRESSES_MAX) {
            return fault_set(reterr, ST_TOO_MANY, "more than %d addresses",
                             PEER_ADDRESSES_MAX);
        }
        if (!parse_one(one, &ret->list[ret->count])) {
            return fault_set(reterr, ST_INVALID,
                             "'%.*s' is not an address (host:port)",
                             (int)one.size, at);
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
        const char *path = text + sizeof local - 1;
        *ret = (struct peer_address){.host = "localhost"};
        return copy_part(bytes_of(path), ret->path, sizeof ret->path)
                   ? ST_OK
                   : fault_set(reterr, ST_INVALID,
                               "'%s' is no path for a socket: too %s", path,
                               path[0] != '\0' ? "long" : "short");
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
        peer_why(reterr, "cannot look up '%s': %s", host,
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
        return ST_IO;
    }
    size_t chosen = 0;
    while (chosen < count && list[chosen].any.sa_family != AF_INET) {
        chosen++;
    }
    *ret = list[chosen < count ? chosen : 0];
    return ST_OK;
}
