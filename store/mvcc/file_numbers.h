/* The inode numbers that mounts have chosen for live keys.
 *
 * The set is derived from the keys' attributes and lives only in memory.  It is
 * read from all keys when it is first needed, and kept up to date afterwards.
 */
#ifndef STORE_MVCC_FILE_NUMBERS_H
#define STORE_MVCC_FILE_NUMBERS_H

#include "store/internal.h"

void file_numbers_free(struct file_numbers *set); /* accepts NULL */

/* Updates the set when a key's live version changes. `from` is NULL for a new
 * key, and `to` for a deleted one. */
void file_numbers_change(struct store *s, const struct version *from,
                         const struct version *to);

/* Replaces *txn by a copy in the arena. In the copy, a put keeps its inode
 * number in only two cases: its key already has that number; or the number is
 * in the range that mounts choose from, and no key, lock record or other put of
 * the transaction uses it. */
enum status file_numbers_filter(struct store *s, struct arena *arena,
                                const struct kv_txn_spec **txn,
                                struct fault *reterr) MUST_USE;

#endif
