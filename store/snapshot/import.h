/* What an import does for others in this folder. */
#ifndef STORE_SNAPSHOT_IMPORT_H
#define STORE_SNAPSHOT_IMPORT_H

#include "store/internal.h"
#include "store/snapshot/incoming.h"
#include "store/snapshot/transfer.h"

/* Where a defragmentation builds the new file, below the store's directory. */
#define INCOMING_NAME   "incoming"
#define DEFRAGMENT_NAME "defragment"

/* As store_import_begin(), in the directory of that name. */
enum status import_begin_in(const char *path, const char *name,
                            const struct store_options *options,
                            uint64_t cluster_id, struct store_import **ret,
                            struct fault *reterr) MUST_USE;
/* store_import_replace() in two steps, of which the second opens no file. */
enum status import_open_directories(const struct store_import *i,
                                    struct incoming_directories *ret,
                                    struct fault *reterr) MUST_USE;
enum status import_swap(struct store_import *i,
                        const struct incoming_directories *directories,
                        struct fault *reterr) MUST_USE;

#endif
