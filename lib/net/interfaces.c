#include "lib/net/interfaces.h"

#include <arpa/inet.h>
#include <ifaddrs.h>
#include <linux/if_addr.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "lib/base/file.h"
#include "lib/base/must.h"
#include "lib/base/text.h"
#include "lib/net/peer/peer_address.h"

constexpr uint16_t DISCARD_PORT = 9;

/* --- subnets --- */

bool subnet_parse(const char *text, struct subnet *ret)
{
    char address[INET6_ADDRSTRLEN], *end;
    const size_t size = strcspn(text, "/");
    const bool is_v6 = memchr(text, ':', size) != NULL;
    *ret = (struct subnet){.family = is_v6 ? AF_INET6 : AF_INET,
                           .prefix_bits = is_v6 ? 128 : 32};
    (void)snprintf(address, sizeof address, "%.*s", (int)size, text);
    if (size >= sizeof address ||
        inet_pton(ret->family, address, ret->bytes) != 1) {
        return false;
    }
    if (text[size] == '\0') {
        return true;
    }
    const long bits = strtol(text + size + 1, &end, 10);
    const bool is_valid = end > text + size + 1 && *end == '\0' && bits >= 0 &&
                          bits <= ret->prefix_bits;
    ret->prefix_bits = is_valid ? (int)bits : 0;
    return is_valid;
}

bool subnet_has(const struct subnet *s, const char *address)
{
    struct subnet a;
    if (!subnet_parse(address, &a) || a.family != s->family) {
        return false;
    }
    const size_t whole = (size_t)s->prefix_bits / 8;
    const unsigned rest = (unsigned)s->prefix_bits % 8;
    return memcmp(a.bytes, s->bytes, whole) == 0 &&
           (rest == 0 ||
            (unsigned)(a.bytes[whole] ^ s->bytes[whole]) >> (8 - rest) == 0);
}

static bool is_in(const char *address, const char *subnet)
{
    struct subnet s;
    return subnet_parse(subnet, &s) && subnet_has(&s, address);
}

bool ip_is_loopback(const char *address)
{
    return is_in(address, "127.0.0.0/8") || is_in(address, "::1");
}

bool ip_is_private(const char *address)
{
    return is_in(address, "10.0.0.0/8") || is_in(address, "172.16.0.0/12") ||
           is_in(address, "192.168.0.0/16") ||
           is_in(address, "100.64.0.0/10") || is_in(address, "fc00::/7");
}

/* --- interfaces --- */

/* What getifaddrs() does not tell. */
struct tables {
    struct buf addresses_v6; /* /proc/net/if_inet6 */
    char source_v4[INET6_ADDRSTRLEN], source_v6[INET6_ADDRSTRLEN];
};

static const uint8_t *bytes_in(const struct sockaddr *a)
{
    return a->sa_family == AF_INET
               ? (const uint8_t *)&((const struct sockaddr_in *)a)->sin_addr
               : ((const struct sockaddr_in6 *)a)->sin6_addr.s6_addr;
}

/* Asks the kernel which address it would use as the source for a distant host,
 * which takes metrics, rules and a route's own source into account. `ret` stays
 * empty if there is no route. Connecting a UDP socket sends nothing. */
static void find_default_source(const char *distant, char ret[INET6_ADDRSTRLEN])
{
    union peer_socket_address at = {.v6 = {.sin6_port = htons(DISCARD_PORT)}};
    const bool is_v4 = inet_pton(AF_INET, distant, &at.v4.sin_addr) == 1;
    must(is_v4 || inet_pton(AF_INET6, distant, &at.v6.sin6_addr) == 1);
    at.any.sa_family = is_v4 ? AF_INET : AF_INET6;
    socklen_t size = peer_address_size(&at);
    const int fd = socket(at.any.sa_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return;
    }
    if (connect(fd, &at.any, size) == 0 &&
        getsockname(fd, &at.any, &size) == 0) {
        (void)inet_ntop(at.any.sa_family, bytes_in(&at.any), ret,
                        INET6_ADDRSTRLEN);
    }
    (void)close(fd);
}

static void mark_default_routes(struct interface_address *all, size_t count)
{
    for (const struct interface_address *source = all; source < all + count;
         source++) {
        for (size_t i = 0; source->is_default_source && i < count; i++) {
            all[i].has_default_route |=
                all[i].subnet.family == source->subnet.family &&
                strcmp(all[i].interface, source->interface) == 0;
        }
    }
}

static bool is_unfit_v6(struct tables *t, const struct interface_address *a)
{
    enum { FLAGS_COLUMN = 4 };
    scoped_buf hex = {0};
    for (size_t i = 0; i < sizeof a->subnet.bytes; i++) {
        buf_printf(&hex, "%02x", a->subnet.bytes[i]);
    }
    char *at = strstr(buf_text(&t->addresses_v6), buf_text(&hex));
    unsigned long flags = 0;
    at = at != NULL ? at + hex.size : NULL;
    for (int column = 1; at != NULL && column <= FLAGS_COLUMN; column++) {
        flags = strtoul(at, &at, 16);
    }
    return is_in(a->text, "fe80::/10") ||
           (flags & (IFA_F_TEMPORARY | IFA_F_DEPRECATED | IFA_F_DADFAILED)) !=
               0;
}

static struct interface_address describe(struct tables *t,
                                         const struct ifaddrs *i)
{
    const int family = i->ifa_addr->sa_family;
    struct interface_address a = {.subnet.family = family,
                                  .has_carrier = i->ifa_flags & IFF_RUNNING};
    /* The label of an alias, such as eth0:1, begins with its interface. */
    (void)snprintf(a.interface, sizeof a.interface, "%.*s",
                   (int)strcspn(i->ifa_name, ":"), i->ifa_name);
    for (size_t k = 0; k < (family == AF_INET ? 4 : 16); k++) {
        a.subnet.bytes[k] = bytes_in(i->ifa_addr)[k];
        a.subnet.prefix_bits += __builtin_popcount(bytes_in(i->ifa_netmask)[k]);
    }
    (void)inet_ntop(family, a.subnet.bytes, a.text, sizeof a.text);
    a.is_unfit = family == AF_INET6 && is_unfit_v6(t, &a);
    a.is_loopback = ip_is_loopback(a.text);
    a.is_default_source =
        !a.is_loopback &&
        strcmp(a.text, family == AF_INET ? t->source_v4 : t->source_v6) == 0;
    return a;
}

size_t interfaces_list(struct interface_address **ret)
{
    struct ifaddrs *all = NULL;
    struct tables t = {0};
    size_t count = 0;
    *ret = NULL;
    /* After a failure, nothing is known, and the callers report that. */
    (void)getifaddrs(&all);
    /* These addresses are reserved for documentation, so no network has them.
     */
    find_default_source("198.51.100.1", t.source_v4);
    find_default_source("2001:db8:ffff::1", t.source_v6);
    (void)!file_read("/proc/net", "if_inet6", &t.addresses_v6, NULL);
    for (const struct ifaddrs *i = all; i != NULL; i = i->ifa_next) {
        const int family = i->ifa_addr != NULL ? i->ifa_addr->sa_family : 0;
        if ((family == AF_INET || family == AF_INET6) &&
            i->ifa_netmask != NULL && (i->ifa_flags & IFF_UP) != 0) {
            *ret = xrealloc(*ret, (count + 1) * sizeof **ret);
            (*ret)[count++] = describe(&t, i);
        }
    }
    freeifaddrs(all);
    mark_default_routes(*ret, count);
    buf_fini(&t.addresses_v6);
    return count;
}

static bool any_has(const char *address, bool in_subnet)
{
    struct interface_address *all;
    bool found = false;
    const size_t count = interfaces_list(&all);
    for (size_t i = 0; i < count; i++) {
        found |= in_subnet ? subnet_has(&all[i].subnet, address)
                           : is_in(address, all[i].text);
    }
    free(all);
    return found;
}

bool interfaces_have(const char *address)
{
    return any_has(address, false);
}

bool interfaces_adjoin(const char *address)
{
    return any_has(address, true);
}

static bool is_broadcast_of(const struct subnet *s, const char *address)
{
    struct subnet last = *s;
    for (int bit = s->prefix_bits; bit < 32; bit++) {
        last.bytes[bit / 8] |= (uint8_t)(0x80 >> bit % 8);
    }
    last.prefix_bits = 32;
    /* In a subnet of one or two addresses, all are for hosts (RFC 3021). */
    return s->family == AF_INET && s->prefix_bits < 31 &&
           subnet_has(&last, address);
}

bool ip_is_for_many(const char *address)
{
    struct interface_address *all;
    bool is_broadcast = is_in(address, "255.255.255.255");
    const size_t count = interfaces_list(&all);
    for (size_t i = 0; i < count; i++) {
        is_broadcast |= is_broadcast_of(&all[i].subnet, address);
    }
    free(all);
    return (is_broadcast && !interfaces_have(address)) ||
           is_in(address, "224.0.0.0/4") || is_in(address, "ff00::/8");
}
