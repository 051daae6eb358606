/* The index from a linked file (lib/kv/links.h) to its names.
 *
 * A file with several names has one row per name in the LMDB database `leases`,
 * between the authors and the first lease (store/FORMAT.md). */
#ifndef STORE_MVCC_LINK_INDEX_H
#define STORE_MVCC_LINK_INDEX_H

#include "lib/kv/links.h"
#include "store/apply.h"

/* The size of the prefix that identifies a file in the index. A row's name is
 * this prefix followed by one of the file's keys. */
#define LINK_ID_SIZE 25U

struct link_names {
    struct bytes *keys; /* in order; borrowed from the memtables and the file */
    size_t count;
};

/* Writes into `to`, and returns, the prefix of the file's rows in the index. */
struct bytes link_id(const struct kv_link *link, uint8_t to[LINK_ID_SIZE]);
/* Adds `key` to the index as a name of the file if `live` is set, and otherwise
 * removes it. */
void link_index_set(struct apply *a, const struct kv_link *link,
                    struct bytes key, bool live);
/* Finds the hard-linked file to which `key` belongs, from the link field of its
 * live version `v`. Sets *ret to that field if the index listed the key under
 * that file before the current command, and otherwise to all zeros. */
enum status link_index_find(const struct store *s, struct bytes key,
                            const struct version *v, struct kv_link *ret,
                            struct fault *reterr) MUST_USE;
/* Lists the file's names at `revision`, which must be the store's current
 * revision or the next one. */
enum status link_index_names(const struct store *s, const struct kv_link *link,
                             int64_t revision, struct arena *arena,
                             struct link_names *ret,
                             struct fault *reterr) MUST_USE;

#endif
