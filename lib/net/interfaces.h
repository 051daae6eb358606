/* IP addresses, subnets, and the addresses of this machine's interfaces. */
#ifndef LIB_NET_INTERFACES_H
#define LIB_NET_INTERFACES_H

#include <net/if.h>
#include <netinet/in.h>
#include <stddef.h>
#include <stdint.h>

/* Debian's /etc/hosts gives this address to the machine's own name. */
#define DEBIAN_OWN_ADDRESS "127.0.1.1"

/* A single address has all its bits in the prefix. */
struct subnet {
    int family;
    uint8_t bytes[16];
    int prefix_bits;
};

/* Parses "ADDRESS" or "ADDRESS/BITS". */
bool subnet_parse(const char *text, struct subnet *ret);
/* Returns false if `address` is not an IP address. */
bool subnet_has(const struct subnet *s, const char *address);
bool ip_is_loopback(const char *address);
/* Whether the address is in a range that the internet does not route. */
bool ip_is_private(const char *address);

struct interface_address {
    char interface[IF_NAMESIZE], text[INET6_ADDRSTRLEN];
    struct subnet subnet;
    /* It is temporary, deprecated, a duplicate, or IPv6's link-local one. */
    bool is_unfit;
    bool is_loopback; /* like 127.0.0.1; `lo` can have other addresses too */
    bool has_carrier;
    bool is_default_source; /* the kernel uses it for distant hosts */
    bool has_default_route; /* its interface has that source, of its family */
};

/* Lists the addresses of the interfaces that are up. The caller frees *ret. */
size_t interfaces_list(struct interface_address **ret);
/* Whether an interface has this IP address. */
bool interfaces_have(const char *address);
/* Whether this IP address is in the subnet of an interface. */
bool interfaces_adjoin(const char *address);
/* Whether this is a multicast address, or a broadcast address here. A socket
 * can listen on one, but no connection arrives. */
bool ip_is_for_many(const char *address);

#endif
