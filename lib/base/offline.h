/* Tells whether this machine's network was taken down on purpose, which excuses
 * a lock's holder (hold.h).
 *
 * That is so if no interface besides loopback is up, and one that was up is
 * still there. So `ip link set eth0 down` counts. An adapter that has vanished
 * does not, even beside a spare port that is down. One that has only lost its
 * carrier is still up. */
#ifndef LIB_BASE_OFFLINE_H
#define LIB_BASE_OFFLINE_H

#include <stddef.h>
#include <stdint.h>

#define OFFLINE_INTERFACES_MAX 16

/* Zeroed, it has not looked yet. */
struct offline {
    unsigned up[OFFLINE_INTERFACES_MAX]; /* the indexes of those that were up */
    size_t count;
    int64_t looked_ns;
};

/* Call it regularly, and once before the holder runs. Until the lease's renewal
 * `is_overdue`, it only notes the interfaces every few seconds, and returns
 * false. */
bool offline_on_purpose(struct offline *o, int64_t now_ns, bool is_overdue);

#endif
