#include "lib/base/offline.h"

#include <ifaddrs.h>
#include <net/if.h>
#include <stddef.h>

bool offline_on_purpose(void)
{
    struct ifaddrs *all;
    bool has_any = false, has_up = false;
    if (getifaddrs(&all) != 0) {
        return false;
    }
    for (const struct ifaddrs *i = all; i != NULL; i = i->ifa_next) {
        if ((i->ifa_flags & IFF_LOOPBACK) == 0) {
            has_any = true;
            has_up |= (i->ifa_flags & IFF_UP) != 0;
        }
    }
    freeifaddrs(all);
    return has_any && !has_up;
}
