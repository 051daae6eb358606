/* LMDB's two meta pages, held against each other. */
#ifndef STORE_BACKEND_META_CHECK_H
#define STORE_BACKEND_META_CHECK_H

#include "store/backend/lmdb_env.h"

/* Each commit writes one of the two meta pages, in turn, so their transaction
 * numbers always differ by one and have the parity of their page.  They have no
 * checksum: one that was damaged would let LMDB go on from the commit before,
 * of which the log may be gone.
 *   ST_CORRUPT, ST_IO */
enum status meta_check(const struct lmdb_env *e, struct fault *reterr) MUST_USE;

/* Whether the meta pages of the store in this directory are unreadable, or
 * describe a file of an impossible size. LMDB reports these as ordinary I/O
 * errors and as a lack of memory. */
bool meta_is_damaged(const char *directory);

#endif
