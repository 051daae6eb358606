/* What the store, the API and a remote mount know about lock records.  The
 * format is in fs/lock/record.h.
 *
 * A record keeps the name that its file had, and the file may have been moved
 * since.  So a mount of a range of keys, its scope, sees all records of a file
 * while one of them names a key in the scope, and otherwise none.  When that
 * changes, its watch gets a put or a deletion for each of them. */
#ifndef LIB_KV_LOCKS_H
#define LIB_KV_LOCKS_H

#include "lib/kv/types.h"

#define KV_LOCKS_PREFIX ((struct bytes){(const uint8_t *)"\0keelfs/locks/", 14})
#define KV_LOCKS_END    ((struct bytes){(const uint8_t *)"\0keelfs/locks0", 14})
#define KV_LOCKS        ((struct kv_keys){KV_LOCKS_PREFIX, KV_LOCKS_END})

/* The size of "\0keelfs/locks/FILE/". */
#define KV_LOCK_FILE_SIZE 31
/* A full store accepts a client's record up to this size, and its lease up to
 * this TTL. */
#define KV_LOCK_ESSENTIAL_MAX ((size_t)128 << 10)
#define KV_LOCK_TTL_S         10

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

/* The record names a key in the scope. */
bool kv_lock_is_in(struct bytes record, const struct kv_keys *scope);
/* A revision at which the file had the record's name; 0: none is given. */
int64_t kv_lock_revision(struct bytes record);
/* False: it is not the key of a lock record. */
bool kv_lock_key_read(struct bytes key, uint64_t *ret_file, int64_t *ret_lease);
/* The range of all records of the same file as `key`, which it borrows. */
struct kv_keys kv_lock_file_keys(struct bytes key,
                                 uint8_t end[KV_LOCK_FILE_SIZE]);
/* The number under which the file with this version is locked. */
uint64_t kv_lock_file_number(uint64_t ino, struct bytes attrs);

#endif
