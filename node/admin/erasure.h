/* Removes compacted values from the data directory, as the first part of a
 * defragmentation (admin_defragment.erase_revision).
 *
 * Once the store has deleted their rows, the log is erased (wal_erase()). The
 * defragmentation then drops the store's free pages. */
#ifndef NODE_ADMIN_ERASURE_H
#define NODE_ADMIN_ERASURE_H

#include "node/node_internal.h"

struct erasure {
    int64_t revision; /* of the compaction */
    enum { ERASURE_SWEEPING, ERASURE_LOG, ERASURE_DONE } phase;
};

/* Call it in every turn. ST_BUSY: the erasure is still in progress. */
enum status erasure_continue(struct node *n, struct erasure *e) MUST_USE;
/* Call it after the defragmentation. ST_EXISTS: the directory has a copy of old
 * data that only the administrator may delete; the log names it. */
enum status erasure_check_copies(const struct node *n) MUST_USE;

#endif
