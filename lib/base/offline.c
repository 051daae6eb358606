#include "lib/base/offline.h"

#include <net/if.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "lib/base/time_units.h"

#define LOOK_NS (5 * SECOND_NS)

enum { LINE_SIZE = 512, SENT_PACKETS_COLUMN = 10 };

struct interface {
    unsigned index;
    bool is_up, has_sent;
};

/* Reads a line of /proc/net/dev. Returns false for a heading, for loopback and
 * for an interface that has just vanished.
 *
 * getifaddrs() would wait for the kernel's lock of the network configuration,
 * and stall the event loop. That file and these requests take no such lock. */
static bool read_interface(int fd, char *line, struct interface *ret)
{
    struct ifreq flags = {0}, index = {0};
    unsigned long long packets = 0;
    char *rest = line + strspn(line, " ");
    (void)snprintf(flags.ifr_name, IFNAMSIZ, "%s", strsep(&rest, ":"));
    index = flags;
    if (rest == NULL || ioctl(fd, SIOCGIFFLAGS, &flags) != 0 ||
        ioctl(fd, SIOCGIFINDEX, &index) != 0) {
        return false;
    }
    for (int column = 0; column < SENT_PACKETS_COLUMN; column++) {
        packets = strtoull(rest, &rest, 10);
    }
    *ret = (struct interface){.index = (unsigned)index.ifr_ifindex,
                              .is_up = (flags.ifr_flags & IFF_UP) != 0,
                              .has_sent = packets > 0};
    return (flags.ifr_flags & IFF_LOOPBACK) == 0;
}

static bool was_up(const struct offline *o, const struct interface *i)
{
    /* This process has started while all were down, as after a reload. */
    if (o->count == 0) {
        return i->has_sent;
    }
    for (size_t k = 0; k < o->count; k++) {
        if (o->up[k] == i->index) {
            return true;
        }
    }
    return false;
}

/* Notes in `now` the interfaces that are up. Returns whether one that was up
 * `before` is still there. */
static bool look(const struct offline *before, struct offline *now)
{
    char line[LINE_SIZE];
    bool has_former = false;
    const int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    FILE *table = fd >= 0 ? fopen("/proc/self/net/dev", "re") : NULL;
    while (table != NULL && fgets(line, sizeof line, table) != NULL) {
        struct interface i;
        if (!read_interface(fd, line, &i)) {
            continue;
        }
        if (i.is_up && now->count < OFFLINE_INTERFACES_MAX) {
            now->up[now->count++] = i.index;
        }
        has_former |= was_up(before, &i);
    }
    if (table != NULL) {
        (void)fclose(table);
    }
    if (fd >= 0) {
        (void)close(fd);
    }
    return has_former;
}

bool offline_on_purpose(struct offline *o, int64_t now_ns, bool is_overdue)
{
    const bool is_fresh = o->looked_ns != 0 && now_ns - o->looked_ns < LOOK_NS;
    if (!is_overdue && is_fresh) {
        return false;
    }
    struct offline now = {.looked_ns = now_ns};
    const bool has_former = look(o, &now);
    if (now.count > 0 && (!is_overdue || o->count == 0)) {
        *o = now;
    }
    o->looked_ns = now_ns;
    return is_overdue && now.count == 0 && has_former;
}
