/* Turns an edit (lib/kv/edit.h) into an ordinary put for the current state.
 * Quotas, hard links and watches therefore need to know nothing of edits. */
#ifndef STORE_MVCC_EDIT_H
#define STORE_MVCC_EDIT_H

#include "store/apply.h"

/* If the path leads to the transaction's edit, replaces *txn and *path by
 * copies with the put, or sets *ret_outcome to the reason for a refusal. An
 * error is the store's own. */
enum status edit_resolve(struct store *s, struct arena *arena,
                         const struct kv_txn_spec **txn, struct path *path,
                         enum status *ret_outcome,
                         struct fault *reterr) MUST_USE;

#endif
