/* Checks the owners in a running share's first directory. The check reads every
 * file's attributes, so its findings are kept until they may have changed. */
#ifndef CMD_SHARE_UNIT_OWNERS_MONITOR_H
#define CMD_SHARE_UNIT_OWNERS_MONITOR_H

#include "cmd/share/owners/owners.h"
#include "cmd/share/unit/runner.h"

/* A zeroed struct is ready. */
struct owners_monitor {
    bool is_loaded;
    uint64_t source_changes; /* when the mark was last read */
    /* These are stored. */
    enum share_owners marking;
    bool was_marked;
    uint64_t checked; /* a hash of what the last check has depended on */
    struct buf findings;
};

/* Records the owners of the local files, before a join replaces them. */
void owners_monitor_remember(const struct runner *r);
void owners_monitor_recall(const struct runner *r, struct owners_record *to);
/* Repeats the check if that is due. Returns false if a local event has
 * interrupted it. */
bool owners_monitor_step(struct owners_monitor *m, struct runner *r);

#endif
