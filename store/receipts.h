/* Receipts: the outcomes of recent transactions that have a write ID
 * (lib/kv/write_id.h). They are part of the replicated state, so every member
 * recognizes a repetition (store-S40). */
#ifndef STORE_RECEIPTS_H
#define STORE_RECEIPTS_H

#include "store/command.h"
#include "store/internal.h"

/* Returns true, with the outcome in *ret, if the transaction must not be run.
 */
bool receipts_answer(struct store *s, const struct command *c,
                     struct store_outcome *ret);
/* Records the result of a transaction that was just run. */
void receipts_add(struct store *s, const struct command *c,
                  const struct kv_txn_result *result);

#endif
