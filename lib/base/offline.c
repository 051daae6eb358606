#include "lib/base/offline.h"

#include <ifaddrs.h>
#include <linux/if_link.h>
#include <net/if.h>

#include "lib/base/time_units.h"

#define LOOK_NS (5 * SECOND_NS)

/* The list also has an entry for each address. */
static bool is_interface(const struct ifaddrs *i)
{
    return (i->ifa_flags & IFF_LOOPBACK) == 0 &&
           (i->ifa_addr == NULL || i->ifa_addr->sa_family == AF_PACKET);
}

static bool was_up(const struct offline *o, const struct ifaddrs *i)
{
    /* This process has started while all were down, as after a reload. */
    if (o->count == 0) {
        const struct rtnl_link_stats *traffic = i->ifa_data;
        return traffic != NULL && traffic->tx_packets > 0;
    }
    const unsigned index = if_nametoindex(i->ifa_name);
    for (size_t k = 0; k < o->count; k++) {
        if (o->up[k] == index) {
            return true;
        }
    }
    return false;
}

bool offline_on_purpose(struct offline *o, int64_t now_ns, bool is_overdue)
{
    const bool is_fresh = o->looked_ns != 0 && now_ns - o->looked_ns < LOOK_NS;
    struct ifaddrs *all;
    if ((!is_overdue && is_fresh) || getifaddrs(&all) != 0) {
        return false;
    }
    struct offline now = {.looked_ns = now_ns};
    for (const struct ifaddrs *i = all; i != NULL; i = i->ifa_next) {
        if (is_interface(i) && (i->ifa_flags & IFF_UP) != 0 &&
            now.count < OFFLINE_INTERFACES_MAX) {
            now.up[now.count++] = if_nametoindex(i->ifa_name);
        }
    }
    bool is_offline = false;
    for (const struct ifaddrs *i = all;
         i != NULL && is_overdue && now.count == 0; i = i->ifa_next) {
        is_offline |= is_interface(i) && was_up(o, i);
    }
    freeifaddrs(all);
    if (now.count > 0 && (!is_overdue || o->count == 0)) {
        *o = now;
    }
    o->looked_ns = now_ns;
    return is_offline;
}
