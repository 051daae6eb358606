/* Checks the owners of a running share, and publishes the findings. */
#ifndef CMD_SHARE_OWNERS_MONITOR_H
#define CMD_SHARE_OWNERS_MONITOR_H

#include "cmd/share/owners.h"
#include "cmd/share/runner.h"

/* A zeroed struct is ready. */
struct owners_monitor {
    struct owners_record local;
    bool was_marked;           /* at any time since the start */
    enum share_owners marking; /* after `top_events` events */
    uint64_t top_events;
    /* When the owners were last checked, and what was known then. */
    int64_t checked_ns, duration_ns;
    uint64_t checked_changes;
    enum share_owners checked_marking;
};

/* Checks them if that is due. */
void owners_monitor_step(struct owners_monitor *m, struct runner *s);

#endif
