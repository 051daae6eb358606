/* Loads what the writes of several keys will read into the processor's cache.
 *
 * A search waits for one cache miss after another. These functions run up to
 * MEMTABLE_WARM_MAX searches in turns, so that their misses overlap. They never
 * affect a result. */
#ifndef STORE_BACKEND_WARM_H
#define STORE_BACKEND_WARM_H

#include "store/backend/memtable.h"
#include "store/backend/page_probe.h"

/* As memtable_warm_keys(). Stores the keys that the memtable lacks in `ret`,
 * which may be `keys`, and returns their number. */
size_t memtable_warm_lookups(const struct memtable *m, const struct bytes *keys,
                             size_t count, struct bytes *ret);
/* For inserting the keys. Returns false, having done little, if they seem to be
 * adjacent: then each search warms the next. */
bool memtable_warm_inserts(const struct memtable *m, const struct bytes *keys,
                           size_t count);
/* For finding the keys in a tree. May block or fault, like the lookups. */
void file_map_warm_lookups(const struct file_map *m, uint64_t root,
                           const struct bytes *keys, size_t count);

/* For a transaction's next operations, of which `count` remain. */
void store_warm_puts(const struct store *s, const struct kv_op *ops,
                     size_t count);

#endif
