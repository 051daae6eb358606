/* What the host does with a received snapshot that may repair the store. A
 * damaged member applies entries during the transfer, so the snapshot has to
 * catch up with them before Raft sees it. */
#ifndef NODE_REPLICA_REPAIR_H
#define NODE_REPLICA_REPAIR_H

#include "node/replica/replica.h"

/* Stops applying entries, adds those that the snapshot lacks to `to`, and
 * replaces *snapshot by one at the last of them. Adds none if the snapshot is
 * not for a repair, or cannot catch up. Returns false if it must be called
 * again after the next turn. */
bool replica_advance_snapshot(struct replica *r,
                              struct raft_snapshot **snapshot,
                              struct raft_entries *to);
/* Applies those entries durably to the received store in `path`. It blocks, and
 * may run on any thread. */
enum status repair_apply_entries(const char *path,
                                 const struct store_options *options,
                                 const struct raft_entries *entries,
                                 struct fault *reterr) MUST_USE;

/* The repair needs the entries after this index; UINT64_MAX: none. */
uint64_t replica_repair_base(const struct replica *r);

#endif
