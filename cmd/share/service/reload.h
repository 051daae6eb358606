/* Gives a share's files to its daemons, and sees whether they survive. */
#ifndef CMD_SHARE_SERVICE_RELOAD_H
#define CMD_SHARE_SERVICE_RELOAD_H

#include "cmd/share/daemons.h"
#include "cmd/share/rules/round.h"

struct reload {
    /* The caller sets these. */
    const struct share_settings *settings;
    const struct ledger *ledger;
    struct buf *state;        /* the share's fields (state.h) */
    struct last_reload *last; /* is kept current */
    /* Waits until then at the latest. Returns true if has_changed() is worth
     * asking, which tells whether the local files have changed. */
    bool (*pause)(void *arg, int64_t until_ns);
    bool (*has_changed)(void *arg);
    void *arg;

    struct arena arena;
    struct units before; /* the daemons before the last reload */
    struct buf watched;  /* those that must survive it, each with a NUL */
    bool may_be_early;   /* it came soon after the start of one of them */
    /* Until then, an exit without an error is put down to the reload. */
    int64_t blamed_ns;
};

/* Whether every change restarts the daemons: by a setting, or because they have
 * turned out not to survive a reload. */
bool reload_restarts(const struct reload *r);
/* Sets the facts about the service. Returns false if systemd does not respond.
 */
bool reload_survey(const struct reload *r, struct facts *ret);
/* Has systemd read the units again. Returns OUTCOME_NONE unless that fails, or
 * leaves a daemon without a usable unit. */
enum outcome reload_unit_files(struct reload *r);
/* Has keelfs-reload@ reload the running daemons, starts those that are down,
 * and watches them (round.h). The published state must ask for a restart if the
 * request does. */
enum outcome reload_run(struct reload *r, struct load_request request);
/* Returns OUTCOME_GOOD while the watched daemons run, OUTCOME_TRYING while one
 * is changing its state, and OUTCOME_NONE if all were stopped on purpose. */
enum outcome reload_observe(struct reload *r);

/* The command of keelfs-reload@NAME. Returns its exit status. */
int reload_daemons(const char *name);

#endif
