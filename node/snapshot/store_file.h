/* A member's data.mdb as the source of a restore. */
#ifndef NODE_SNAPSHOT_STORE_FILE_H
#define NODE_SNAPSHOT_STORE_FILE_H

#include "node/snapshot/snapshot_file.h"

/* Whether a file that begins with these bytes is LMDB's. */
bool store_file_is_magic(struct bytes head);

/* Gives take() the file's contents as a snapshot stream, and verifies every row
 * on the way. It works on a copy, which it leaves as data.mdb in `directory`.
 *   ST_BUSY     a running member has the file open
 *   ST_CORRUPT  the file is damaged */
enum status store_file_each(const struct snapshot_file *f,
                            const char *directory,
                            enum status (*take)(void *arg, struct bytes piece,
                                                struct fault *reterr),
                            void *arg, struct fault *reterr) MUST_USE;

#endif
