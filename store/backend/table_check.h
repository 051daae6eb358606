/* Verifies the two tables of LMDB itself, which have no checksums: the
 * directory of tables and the list of free pages. */
#ifndef STORE_BACKEND_TABLE_CHECK_H
#define STORE_BACKEND_TABLE_CHECK_H

#include "store/backend/lmdb_env.h"

enum table_use {
    TABLES_FOR_READING, /* damage to the free list is only noted */
    TABLES_FOR_WRITING
};

/* Checks the newest commit, on any thread. ST_CORRUPT is noted in e->damage. */
enum status table_check(const struct lmdb_env *e, enum table_use use,
                        struct fault *reterr) MUST_USE;

#endif
