/* What the store, the API and a remote mount know about lock records.  The
 * format is in fs/lock/record.h. */
#ifndef LIB_KV_LOCKS_H
#define LIB_KV_LOCKS_H

#include "lib/kv/types.h"

#define KV_LOCKS_PREFIX ((struct bytes){(const uint8_t *)"\0keelfs/locks/", 14})
#define KV_LOCKS_END    ((struct bytes){(const uint8_t *)"\0keelfs/locks0", 14})
#define KV_LOCKS        ((struct kv_keys){KV_LOCKS_PREFIX, KV_LOCKS_END})

static inline bool kv_is_lock(struct bytes key)
{
    return bytes_starts_with(key, KV_LOCKS_PREFIX);
}

/* The range can hold only lock records. */
static inline bool kv_are_locks(const struct kv_keys *keys)
{
    return kv_is_lock(keys->key) && !keys_unbounded(keys) &&
           bytes_compare(keys->end, KV_LOCKS_END) <= 0;
}

/* The key of the locked file, with which the record ends; empty: none. */
static inline struct bytes kv_lock_name(struct bytes record)
{
    const struct bytes word = bytes_of("name ");
    for (size_t i = 0; i < record.size; i++) {
        if ((i == 0 || record.data[i - 1] == '\n') &&
            bytes_starts_with(bytes_after(record, i), word)) {
            return bytes_after(record, i + word.size);
        }
    }
    return BYTES_NONE;
}

#endif
