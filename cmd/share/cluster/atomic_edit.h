/* Carries out steps on the source in one transaction. */
#ifndef CMD_SHARE_CLUSTER_ATOMIC_EDIT_H
#define CMD_SHARE_CLUSTER_ATOMIC_EDIT_H

#include "cmd/share/cluster/source.h"
#include "cmd/share/rules/parts.h"

/* Returns 0 or an errno, as script_run() does. The steps' results are valid
 * after 0. */
int atomic_edit_commit(const struct source *s, const struct part *part);

#endif
