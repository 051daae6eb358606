/* Keeps what a daemon writes into its own files on its machine. This module
 * does no I/O.
 *
 * The rules see each local file *plain*, which is without the daemon's changes.
 * A pair of versions, with and without them, defines those changes. A merge
 * takes them out of a later edit, and puts them into an incoming version. An
 * edit of a line that the daemon has rewritten replaces the daemon's. */
#ifndef CMD_SHARE_RULES_OWN_WRITES_H
#define CMD_SHARE_RULES_OWN_WRITES_H

#include "cmd/share/rules/rules.h"

/* After a scan, makes each path's `local` the plain version of `own.scanned`.
 */
void own_writes_hide(struct ledger *l, const struct facts *f);
/* Prepares the installation of a plain version. Returns false if that conflicts
 * with the daemon's changes. */
bool own_writes_plan(struct share_path *p, const struct facts *f,
                     const struct entry *plain);
/* Returns what to install for the planned version. */
const struct entry *own_writes_added(const struct share_path *p,
                                     const struct entry *plain);
/* Records that the path was replaced, and returns its plain version. */
struct entry own_writes_note_installed(struct share_path *p,
                                       const struct entry *on_disk);
/* From now on, the daemon's changes count as part of the file. */
void own_writes_forget(struct share_path *p);
/* The same for a machine that joins, where nobody has seen what the daemon has
 * written. But the lines of facts.own_lines count as its changes, so that a
 * Redis replica keeps its "replicaof". */
void own_writes_join(struct share_path *p, const struct facts *f);

#endif
