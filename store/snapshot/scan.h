/* The state as other programs keep it: every version in order of revisions, as
 * they are after a compaction at the compact revision.  What load.h takes.
 *
 * A scan has a view of what is durable, as an export has (transfer.h), with the
 * same rules: begin on the loop; the rest on any one thread at a time. */
#ifndef STORE_SNAPSHOT_SCAN_H
#define STORE_SNAPSHOT_SCAN_H

#include "store/snapshot/load.h"

struct store_scan;

/* unflushed: it also has what is not durable yet, for when a flush has failed.
 * That copies the memtables; not while a flush is running or
 * store_is_applying().
 *   ST_IO, ST_CORRUPT */
enum status store_scan_begin(struct store *s, bool unflushed,
                             struct store_scan **ret,
                             struct fault *reterr) MUST_USE;
void store_scan_free(struct store_scan *s); /* NULL is fine */

/* The view as a store, for reading. */
struct store *store_scan_view(const struct store_scan *s);
struct store_scan_info {
    struct store_identity identity;
    uint64_t index, term;
    uint64_t keys_count; /* live ones */
    struct store_load_start start;
};
void store_scan_info(const struct store_scan *s, struct store_scan_info *ret);

/* Each version once, in any order and with `value` having a size only; a few
 * more may be among them. */
enum status store_scan_measure(const struct store_scan *s,
                               void (*add)(void *arg,
                                           const struct store_load_version *v),
                               void *arg, struct fault *reterr) MUST_USE;
/* In order; bytes are valid until the next call.  *ret_found false: no more.
 *   ST_CORRUPT, ST_IO */
enum status store_scan_version(struct store_scan *s, bool *ret_found,
                               struct store_load_version *ret,
                               struct fault *reterr) MUST_USE;
/* The directories, likewise, in order of names; after the last one it begins
 * again. */
enum status store_scan_group(struct store_scan *s, bool *ret_found,
                             struct bytes *ret_name, struct bytes *ret_kept,
                             struct fault *reterr) MUST_USE;

#endif
