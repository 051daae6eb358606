/* These checks keep one user's transactions from affecting another user's files
 * in ways that roles alone do not prevent (store-S20). Unless noted, they apply
 * with or without authentication.
 *
 * From STORE_GUARDS_FORMAT on, the store enforces them when it applies a
 * transaction. */
#ifndef STORE_GUARDS_H
#define STORE_GUARDS_H

#include "lib/base/arena.h"
#include "store/auth.h"

/* Checks every branch of a transaction that check_txn() has accepted.
 *   ST_INVALID  a move's `along` does not name two directories, or one of them
 *               is inside the other
 *   ST_DENIED   a put attaches an ordinary key to a lock session, or a
 *               lock record to another user's lease
 *   other       the store cannot be read; *reterr is set
 *
 * Locks identify files by inode number, so a user other than root must not give
 * a key a number that may belong to another file. For such a user, *txn may be
 * replaced by a copy in the arena, with those numbers removed from the puts. */
enum status store_guard_txn(struct store *s, const struct kv_caller *caller,
                            struct arena *arena, const struct kv_txn_spec **txn,
                            struct fault *reterr) MUST_USE;

/* --- for the store itself --- */

struct command;
struct path;

/* Whether the inode numbers of all keys must be read to check this command. */
bool guard_scans(const struct store *s, const struct command *c);
/* Checks the operations that are about to run. If a branch has moves with
 * kv_move.along set, those moves together must exchange two whole directories
 * and nothing else. Returns ST_INVALID if they do not. */
enum status guard_exchanges(const struct store *s, const struct path *path,
                            struct fault *reterr) MUST_USE;

#endif
