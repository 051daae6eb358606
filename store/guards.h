/* Rules that keep one user's transactions away from another's files, in
 * addition to roles (store-S20). They hold with or without authentication,
 * unless noted.
 *
 * From STORE_GUARDS_FORMAT on, the store enforces them when it applies a
 * transaction. Until then a member enforces them on what it proposes. */
#ifndef STORE_GUARDS_H
#define STORE_GUARDS_H

#include "lib/base/arena.h"
#include "store/auth.h"

/* Checks every branch of a transaction that check_txn() has accepted.
 *   ST_INVALID  a move's `along` does not name two directories, or one of them
 *               is inside the other
 *   ST_DENIED   a put attaches another key to a lock session, or attaches a
 *               lock record to another user's lease
 *   other       the store cannot be read; *reterr is set
 *
 * Locks go by inode numbers, so a user other than root cannot give a key a
 * number that may be another file's.  For such a user, *txn may be replaced by
 * a copy in the arena in which some puts have lost their number. */
enum status store_guard_txn(struct store *s, const struct kv_caller *caller,
                            struct arena *arena, const struct kv_txn_spec **txn,
                            struct fault *reterr) MUST_USE;

/* Whether the transaction names a lock record or has `along`.  Only such a
 * transaction is authorized differently before STORE_GUARDS_FORMAT. */
bool store_txn_needs_guards(const struct kv_txn_spec *txn);

/* --- for the store itself --- */

struct command;
struct path;

/* Whether store_guard_txn() would read all keys for this command. */
bool guard_scans(const struct store *s, const struct command *c);
/* ST_INVALID: a list of operations that is about to run has moves with `along`,
 * and they are not exactly the exchange of two whole directories. */
enum status guard_exchanges(const struct store *s, const struct path *path,
                            struct fault *reterr) MUST_USE;

#endif
