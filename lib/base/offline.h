/* Tells whether this machine's network was taken down on purpose. A lock's
 * holder then runs on although its lease is not renewed, because it may be the
 * job that brings the network up again. */
#ifndef LIB_BASE_OFFLINE_H
#define LIB_BASE_OFFLINE_H

#include "lib/base/time_units.h"

/* How much longer the holder runs, to set up addresses and routes. */
#define OFFLINE_GRACE_NS (10 * SECOND_NS)

/* Whether there are interfaces besides loopback, and all of them are
 * administratively down. One that has only lost its carrier is up. */
bool offline_on_purpose(void);

#endif
