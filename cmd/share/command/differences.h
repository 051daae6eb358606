/* Shows a user how the local and the shared files differ. */
#ifndef CMD_SHARE_COMMAND_DIFFERENCES_H
#define CMD_SHARE_COMMAND_DIFFERENCES_H

#include "cmd/share/unit/runner.h"

/* Lists the paths that a join of this root would replace, and returns their
 * number. Owners have their own check. */
size_t differences_list(struct ledger *l, size_t root, const struct facts *f);
/* Prints what replacing one version of a path by another changes. */
void differences_print(struct runner *r, const char *key,
                       const struct entry *from, const struct entry *to,
                       bool is_to_shared);
/* Warns of each edit that the cluster lacks. `roots` has a bit for each root to
 * look at. It needs neither the mount nor a running share. */
void differences_name_edits(const struct share_settings *s, uint32_t roots);

#endif
