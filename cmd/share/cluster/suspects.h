/* Finds the change in the cluster that a failure of the shared files is due to,
 * so that a warning can offer the right `keelfs undo`.
 *
 * Suppose that a typo in the file A fails, and n2 then publishes a good edit of
 * B. The other machines try A and B together, so their newest verdict is about
 * B's revision. But A was waiting when the failure began, and so it remains the
 * only suspect until it changes again.
 *
 * Nothing is stored. After a restart, a share knows only that some change is to
 * blame. This module does no I/O. */
#ifndef CMD_SHARE_CLUSTER_SUSPECTS_H
#define CMD_SHARE_CLUSTER_SUSPECTS_H

#include "admin/status/share_problem.h"
#include "cmd/share/cluster/source.h"
#include "cmd/share/rules/round.h"

/* A zeroed struct has seen nothing yet. */
struct suspects {
    struct omap
        changes; /* of the paths whose shared version is not their base */
    bool has_looked;
    int64_t newest_revision; /* of all paths, at the last look */
};

void suspects_fini(struct suspects *s);
/* Call this after each decision, and after each failure. */
void suspects_update(struct suspects *s, const struct share_world *w);
/* Returns the change to blame. If that is a change of a single file, *ret_path
 * is the file, and otherwise NULL. */
struct share_suspect suspects_name(const struct suspects *s,
                                   const struct ledger *l,
                                   const struct source *source,
                                   struct arena *arena,
                                   const struct share_path **ret_path);

#endif
