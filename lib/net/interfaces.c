#include "lib/net/interfaces.h"

#include <arpa/inet.h>
#include <ifaddrs.h>
#include <linux/if_addr.h>
#include <stdio.h>
#include <stdlib.h>

#include "lib/base/file.h"
#include "lib/base/must.h"
#include "lib/base/text.h"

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

/* The tables in /proc/net. One that is too long keeps its start, which has the
 * default routes of IPv4. */
struct tables {
    struct buf routes, routes_v6, addresses_v6;
};

static const uint8_t *bytes_in(const struct sockaddr *a)
{
    return a->sa_family == AF_INET
               ? (const uint8_t *)&((const struct sockaddr_in *)a)->sin_addr
               : ((const struct sockaddr_in6 *)a)->sin6_addr.s6_addr;
}

static bool has_default_route(struct tables *t,
                              const struct interface_address *a)
{
    static const char any[] = "00000000000000000000000000000000 00 ";
    scoped_buf wanted = {0};
    if (a->subnet.family == AF_INET) {
        buf_printf(&wanted, "\n%s\t00000000\t", a->interface);
        return strstr(buf_text(&t->routes), buf_text(&wanted)) != NULL;
    }
    /* A line begins with the destination, and ends with the interface. */
    buf_printf(&wanted, " %s", a->interface);
    for (const char *line = buf_text(&t->routes_v6); line[0] != '\0';) {
        const char *end = strchrnul(line, '\n');
        if (strncmp(line, any, strlen(any)) == 0 &&
            memcmp(end - wanted.size, wanted.data, wanted.size) == 0) {
            return true;
        }
        line = end + (end[0] != '\0');
    }
    return false;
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
                                  .is_loopback = i->ifa_flags & IFF_LOOPBACK,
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
    a.has_default_route = !a.is_loopback && has_default_route(t, &a);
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
    (void)!file_read("/proc/net", "route", &t.routes, NULL);
    (void)!file_read("/proc/net", "ipv6_route", &t.routes_v6, NULL);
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
    buf_fini(&t.routes);
    buf_fini(&t.routes_v6);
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
