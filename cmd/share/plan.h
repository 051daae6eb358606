/* What `keelfs share` is going to do. Making the plan changes nothing. */
#ifndef CMD_SHARE_PLAN_H
#define CMD_SHARE_PLAN_H

#include "cmd/flags/args.h"
#include "cmd/local/units.h"
#include "cmd/share/binding.h"

struct share_plan {
    struct arena arena;
    struct share_settings settings; /* with the resolved directory */
    struct buf variables;           /* those that the drop-in must set */
    struct units daemons;
    bool existed; /* the share is enabled or running already */
    enum {
        PLAN_FIRST, /* copy the directory into the cluster, and bind it */
        PLAN_JOIN,  /* bind what another machine has copied */
        PLAN_KEEP   /* it is bound already */
    } binding;
    enum share_owners owners;
    bool converts;       /* the source stores its owners in the other way */
    struct buf restarts; /* the daemons to restart, each with a NUL */
};

/* Says what it has found, and asks where something would be hidden or
 * converted. Ends the process if the service cannot be shared. */
void share_plan_make(struct share_plan *p, const struct args *a,
                     const char *name);
void share_plan_fini(struct share_plan *p);

#endif
