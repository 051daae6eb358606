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

#endif
