/* Gives a share's files to its daemons, and sees whether they survive. */
#ifndef CMD_SHARE_RELOAD_H
#define CMD_SHARE_RELOAD_H

#include "cmd/share/daemons.h"
#include "cmd/share/runner.h"

/* A zeroed struct has reloaded nothing yet. */
struct reload {
    struct arena arena;
    struct units before; /* the daemons before the last reload */
    struct buf watched;  /* those that must survive it, each with a NUL */
    /* Until then, an exit without an error is put down to the reload. */
    int64_t blamed_ns;
};

enum service_state {
    SERVICE_PAUSED, /* keelfs-reload@NAME.path is stopped, or systemd silent */
    SERVICE_ELECTED,
    SERVICE_RUNNING, /* at least one daemon */
    SERVICE_DOWN,
    SERVICE_OFF
};
enum service_state reload_survey(struct runner *s);

/* Runs the check, has keelfs-reload@ reload the running daemons, and starts
 * those that are down. Returns OUTCOME_TRYING if all that has worked, and
 * OUTCOME_NONE if nothing was reloaded, so that it must be repeated. */
enum outcome reload_run(struct reload *r, struct runner *s);
/* Returns OUTCOME_GOOD while the watched daemons run, OUTCOME_TRYING while one
 * is changing its state, and OUTCOME_NONE if all were stopped on purpose. */
enum outcome reload_observe(struct reload *r, struct runner *s);
/* Whether every watched daemon was restarted or reloaded by hand after that
 * time of units_clock_us(), and has run for a while since. */
bool reload_is_repaired(const struct reload *r, struct runner *s,
                        int64_t failure_us, int64_t steady_us);

/* The command of keelfs-reload@NAME. Returns its exit status. */
int reload_daemons(const char *name);

#endif
