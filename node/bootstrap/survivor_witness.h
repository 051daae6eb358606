/* The further checks of `keelfs recover` in a cluster with a witness
 * (README.md, "Recovery"). There, a member that does not respond may be writing
 * alone. The functions that take options block. */
#ifndef NODE_BOOTSTRAP_SURVIVOR_WITNESS_H
#define NODE_BOOTSTRAP_SURVIVOR_WITNESS_H

#include "node/bootstrap/survivor.h"

/* Sets m->witness if an entry that `m` lacks names a witness. The other member
 * may have applied that entry, and used the witness since. */
void survivor_find_witness(const struct raft_entry *entries, size_t count,
                           struct membership *m);

/* Asks the witness, and changes nothing there. `silent` lists the IDs of the
 * members that do not respond.
 *   ST_BUSY  a recovery is not needed, or could create a second writer */
enum status survivor_ask_witness(const struct node_options *o,
                                 const struct survivor_facts *own,
                                 const uint64_t *silent, size_t silent_count,
                                 struct fault *reterr) MUST_USE;
/* A failure is no obstacle, because the silent members are switched off. */
void survivor_retire_witness(const struct node_options *o);

/* Appends a sentence on the revisions that a member at `revision` lacks. */
void survivor_describe_loss(const struct survivor *s, int64_t revision,
                            struct buf *to);

#endif
