#include "admin/status/address_fault.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "lib/base/comma_list.h"
#include "lib/net/interfaces.h"
#include "lib/net/lookup.h"
#include "lib/net/routes.h"

#define LOOKUP_MS 1500

struct target {
    union peer_socket_address at;
    char ip[NI_MAXHOST]; /* "" if the name does not resolve */
};

struct peer_address address_dialed(const char *address)
{
    struct peer_address to;
    struct fault unused;
    if (peer_address_parse(address, &to, &unused) != ST_OK) {
        return (struct peer_address){.host = ""};
    }
    (void)routes_find(&to, &to);
    return to;
}

static struct target target_of(const char *address)
{
    const struct peer_address to = address_dialed(address);
    struct target t = {.ip = ""};
    struct fault unused;
    if (to.host[0] != '\0' &&
        lookup_now(&to, LOOKUP_MS, &t.at, &unused) == ST_OK) {
        lookup_write_ip(&t.at, t.ip);
    }
    return t;
}

static bool is_elsewhere(const char *ip)
{
    return ip[0] != '\0' && !ip_is_loopback(ip) && !interfaces_have(ip);
}

static bool is_public(const char *ip)
{
    return is_elsewhere(ip) && !ip_is_private(ip);
}

static bool any_is(const char *addresses, bool (*test)(const char *ip))
{
    char address[PEER_ADDRESSES_SIZE_MAX];
    size_t size;
    for (const char *a; (a = comma_list_next(&addresses, &size)) != NULL;) {
        (void)snprintf(address, sizeof address, "%.*s", (int)size, a);
        if (test(target_of(address).ip)) {
            return true;
        }
    }
    return false;
}

/* Connecting a datagram socket sends nothing. */
static bool lacks_route(const union peer_socket_address *at)
{
    const int fd = socket(at->any.sa_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    const bool has_failed =
        fd < 0 || connect(fd, &at->any, peer_address_size(at)) != 0;
    const int error = has_failed ? errno : 0;
    if (fd >= 0) {
        (void)close(fd);
    }
    return error == ENETUNREACH || error == EADDRNOTAVAIL ||
           error == EAFNOSUPPORT;
}

bool address_has_public(const char *addresses)
{
    char text[PEER_ADDRESSES_SIZE_MAX];
    size_t size;
    bool any = false;
    for (const char *a; (a = comma_list_next(&addresses, &size)) != NULL;) {
        struct peer_address parsed;
        union peer_socket_address at;
        struct fault unused;
        (void)snprintf(text, sizeof text, "%.*s", (int)size, a);
        any |= peer_address_parse(text, &parsed, &unused) == ST_OK &&
               peer_address_is_numeric(&parsed, &at) &&
               !ip_is_loopback(parsed.host) && !ip_is_private(parsed.host);
    }
    return any;
}

bool address_is_private_for(const char *address, const char *others)
{
    return ip_is_private(target_of(address).ip) && any_is(others, is_public);
}

const char *address_fault(const char *address, const char *members)
{
    const struct target t = target_of(address);
    if (t.ip[0] == '\0') {
        return "that name does not resolve here";
    }
    if (!is_elsewhere(t.ip)) { /* all members may be on this machine */
        return any_is(members, is_elsewhere)
                   ? "that address leads to this machine itself"
                   : NULL;
    }
    if (lacks_route(&t.at)) {
        return "this machine has no route to that address";
    }
    return !interfaces_adjoin(t.ip) && address_is_private_for(address, members)
               ? "that is a private address outside this machine's networks"
               : NULL;
}

bool address_is_gone(const char *address, char ret[NI_MAXHOST])
{
    const struct target t = target_of(address);
    memcpy(ret, t.ip, sizeof t.ip);
    return t.ip[0] != '\0' && peer_address_is_missing(&t.at);
}
