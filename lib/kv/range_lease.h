/* Range leases. A range lease is the leader's promise that some keys will not
 * change for a few milliseconds, so that a remote mount can serve linearizable
 * reads from its own copy. node/replica/lease/README.md has the protocol.
 *
 * A lease does not cover a change that reaches a key through one of its other
 * hard links. */
#ifndef LIB_KV_RANGE_LEASE_H
#define LIB_KV_RANGE_LEASE_H

#include <stdint.h>

#include "lib/base/bytes.h"

/* The longest lease. With 10% added for clock drift, and with the precision of
 * timers, a write waits less than 50 ms for it. */
#define KV_RANGE_LEASE_NS (42 * INT64_C(1000000))
/* After a write, no range lease that covers the written key is granted for this
 * long. Only the first write of a burst then waits for a lease to expire. */
#define KV_RANGE_QUIET_NS      (250 * INT64_C(1000000))
#define KV_RANGE_DIRECTORY_MAX 1024 /* bytes */

/* What a lease on the directory "/a/b/" covers. The values are part of the
 * protocol. */
enum kv_range_scope {
    /* The directory's marker, times and files, and the existence and markers of
     * its subdirectories. It needs permission to read the prefix "/a/b/". */
    KV_RANGE_ENTRIES = 0,
    /* All keys below the directory, and the two keys that a look-up of its name
     * also depends on: "/a/b" and the parent's marker "/a/". It needs
     * permission to read the prefix "/a/". */
    KV_RANGE_TREE = 1,
    KV_RANGE_SCOPES
};

/* A request for a lease, which is part of a linearizable read. */
struct kv_range_lease {
    struct bytes directory; /* ends in '/' */
    enum kv_range_scope scope;
    int64_t wanted_ns; /* 0: no lease is requested */
    /* The duration of the granted lease, or 0 if it was refused. For this long
     * after the read was submitted, the range stays as it is at the revision of
     * the response. The caller must use a clock that runs during suspend. */
    int64_t granted_ns;
};

#endif
