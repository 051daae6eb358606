/* Decides when this machine's service gets a change: at once, as the first, or
 * after another machine has tried it. README.md has the rules. */
#ifndef CMD_SHARE_TRIAL_H
#define CMD_SHARE_TRIAL_H

#include "cmd/share/reload.h"

/* A zeroed struct with a runner is ready. */
struct trial {
    struct runner *runner;
    struct reload reload;

    /* The last change that the service got. */
    enum outcome outcome;
    int64_t watch_until_ns;
    int64_t failure_us; /* by units_clock_us() */
    /* Whether a failure may be that of the change before it. */
    bool is_ambiguous;
    struct share_version loaded;
    uint64_t loaded_digest;
    uint64_t working_digest; /* of files with which the service has run */
    uint64_t earlier_digest; /* likewise, before the last trial */
    uint64_t used_serial;    /* a later change needs a later verdict */
    uint64_t verdict_events; /* one more than the watcher had at that verdict */

    /* The change that waits. `changed_ns` is 0 if there is none. */
    struct share_version version;
    int64_t changed_ns;
    enum service_state service; /* at that time */
    int64_t jitter_ns;
    struct verdict heard;
    int64_t heard_ns; /* when that record was new */
};

/* Does what is due, which can take as long as a trial. Returns when to call it
 * again at the latest. */
int64_t trial_step(struct trial *t);

#endif
