/* Shows a user how the local and the shared files differ. The contents of
 * private files appear only on a terminal, and never if the command
 * `is_unattended`, as with --yes. */
#ifndef CMD_SHARE_COMMAND_DIFFERENCES_H
#define CMD_SHARE_COMMAND_DIFFERENCES_H

#include "cmd/share/unit/runner.h"

/* Shows how a join of this root would change the local files, lists the paths,
 * and returns their number. Owners have their own check. */
size_t differences_list(struct runner *r, size_t root, bool is_unattended);
/* Warns of each file in which a join would remove this machine's own address
 * from a line. `roots` has a bit for each root that joins. Returns whether
 * there is such a file. */
bool differences_name_addresses(struct runner *r, uint32_t roots,
                                bool is_unattended);
/* Prints what replacing one version of a path by another changes. */
void differences_print(struct runner *r, const char *key,
                       const struct entry *from, const struct entry *to,
                       bool is_to_shared);
/* Warns of each edit that the cluster lacks. `roots` has a bit for each root to
 * look at. It needs neither the mount nor a running share. */
void differences_name_edits(const struct share_settings *s, uint32_t roots);

#endif
