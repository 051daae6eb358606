/* Keeps other clients from writing to the prefix of a standby
 * (cmd/standby/README.md). A member checks a transaction before it proposes it,
 * so applying the log does not depend on this. */
#ifndef STORE_STANDBY_H
#define STORE_STANDBY_H

#include "store/store.h"

/* Only in memory. */
struct standbys {
    struct buf prefixes;      /* each sized; of those that are not promoted */
    int64_t read_revision;    /* at which they were read; 0: never */
    int64_t changed_revision; /* of the last change of a checkpoint */
};

/* Returns ST_STANDBY if the transaction may change a key of a standby, unless
 * it writes that standby's checkpoint too, or deletes all of its keys. */
enum status store_check_standbys(struct store *s,
                                 const struct kv_txn_spec *txn) MUST_USE;
/* Returns the prefixes of the standbys that are not promoted, each sized. They
 * are borrowed until the next call of either function. */
struct bytes store_standbys(struct store *s);

#endif
