/* Reloads a service for the paths that it reads in other shares, and repeats a
 * failure that their files may have cured (local/neighbors.h). */
#ifndef CMD_SHARE_UNIT_NEIGHBORS_MONITOR_H
#define CMD_SHARE_UNIT_NEIGHBORS_MONITOR_H

#include "cmd/share/local/neighbors.h"
#include "cmd/share/unit/runner.h"

/* Zeroed at the share's start. */
struct neighbors_monitor {
    bool is_current; /* the caller clears it for SHARE_NEIGHBORS */
    struct neighbors last;
    uint64_t complaint; /* a hash of the output of the last failed check */
    uint64_t announced; /* neighbors_stamp() when the others were last woken */
};

/* Precedes a round. */
enum status neighbors_monitor_look(struct neighbors_monitor *m,
                                   struct runner *r,
                                   struct fault *reterr) MUST_USE;
/* Follows a round that has saved the ledger. */
void neighbors_monitor_announce(struct neighbors_monitor *m,
                                const struct runner *r);

#endif
