/* What `keelfs share` is going to do. Making the plan changes nothing that
 * another program uses. */
#ifndef CMD_SHARE_COMMAND_PLAN_H
#define CMD_SHARE_COMMAND_PLAN_H

#include "cmd/flags/args.h"
#include "cmd/share/owners/owners.h"
#include "cmd/share/unit/runner.h"

/* It must not move. */
struct share_plan {
    struct arena arena;
    struct share_settings settings;
    struct buf variables; /* those that the drop-in must set */
    bool existed;         /* the share is enabled or running already */
    bool can_reload;      /* one of its daemons can */
    bool lacks_check;     /* which is why a change restarts them */
    /* Lists of the service's paths that are not shared, and of those among them
     * that the other machines do not share. */
    struct buf local, unshared;
    struct buf installed;     /* patterns for keelfs's own files in the roots */
    struct buf former_ledger; /* from before `keelfs leave`; may be empty */

    struct runner runner; /* it has read both sides */
    /* A bit for each root that is to be copied into the cluster, and for each
     * that is to get what another machine has copied. */
    uint32_t seeds, joins;
    size_t differences; /* the local files that those replace */
    enum share_owners owners;
    uint32_t converts; /* the roots whose owners are stored in the other way */
};

/* Says what it has found, and asks where something would be replaced or
 * converted. Ends the process if the service cannot be shared. */
void share_plan_make(struct share_plan *p, const struct args *a,
                     const char *name);
void share_plan_fini(struct share_plan *p);
/* Removes the records of a new share that is not set up after all. */
void share_plan_drop_records(const struct share_plan *p);

/* Ends the process unless the mount works within a few seconds. */
void share_plan_await_mount(const char *mount);
/* The first part of making a plan, in arguments.c: the settings, from the flags
 * and from what the machine has. */
void share_plan_choose(struct share_plan *p, const struct args *a,
                       const char *name);

#endif
