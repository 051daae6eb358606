/* The inode numbers that mounts have chosen for live keys.
 *
 * The set is derived from the keys' attributes and lives only in memory.  It is
 * read from all keys when it is first needed, and kept up to date afterwards.
 */
#ifndef STORE_MVCC_FILE_NUMBERS_H
#define STORE_MVCC_FILE_NUMBERS_H

#include "store/internal.h"

/* Builds s->file_numbers, which must be NULL. */
enum status file_numbers_load(struct store *s, struct fault *reterr) MUST_USE;
void file_numbers_free(struct file_numbers *set); /* accepts NULL */

/* Updates the set of inode numbers in use when a key's live version changes.
 * `from` is NULL for a new key, and `to` for a deleted one. */
void file_numbers_change(struct store *s, const struct version *from,
                         const struct version *to);

/* Returns ST_DENIED unless `user` could give the number to a new key. Keys
 * count only if the set is loaded. It may be missing when a request is
 * proposed, but apply_command() loads it before the check that decides. */
enum status file_numbers_check_unused(const struct store *s, struct bytes user,
                                      uint64_t number) MUST_USE;

/* Replaces *txn by a copy in the arena. In the copy, a put keeps its inode
 * number in only two cases: its key already has that number; or the number is
 * in the range that mounts choose from, and no key, other put of the
 * transaction or lock record of another user uses it. */
enum status file_numbers_filter(struct store *s, struct bytes user,
                                struct arena *arena,
                                const struct kv_txn_spec **txn,
                                struct fault *reterr) MUST_USE;

#endif
