/* Definitions for lock records that the store, the API and remote mounts share.
 * The format is in fs/lock/record.h. A lock record contains the name that its
 * file had when the record was written; the file may have been moved since.
 *
 * A mount's scope is the range of keys that it shows. A mount receives all lock
 * records of a file while at least one of them names a key in its scope, and
 * otherwise none. When that condition changes, the mount's watch gets a put or
 * a deletion for each of the file's records.
 *
 * The lease of a mount's lock records is called its lock session. It belongs to
 * the user that it was granted to, and no other key can be attached to it. */
#ifndef LIB_KV_LOCKS_H
#define LIB_KV_LOCKS_H

#include "lib/kv/types.h"

#define KV_LOCKS_PREFIX ((struct bytes){(const uint8_t *)"\0keelfs/locks/", 14})
#define KV_LOCKS_END    ((struct bytes){(const uint8_t *)"\0keelfs/locks0", 14})
#define KV_LOCKS        ((struct kv_keys){KV_LOCKS_PREFIX, KV_LOCKS_END})

/* The size of "\0keelfs/locks/FILE/". */
#define KV_LOCK_FILE_SIZE 31
/* The size limit for a lock record from a user whose roles do not cover the
 * keys of lock records. The store would split a larger value into chunks. */
#define KV_LOCK_RECORD_MAX (((size_t)64 << 10) - 1)
/* KV_LOCK_TTL_S is the TTL that a mount requests for the lease of its lock
 * records; the rules for permissions depend on it. A member grants at least
 * KV_LOCK_SESSION_S: a disconnection of ten seconds, the second since the last
 * renewal, and three seconds to reconnect. It grants at most KV_LOCK_TTL_MAX_S,
 * which is 1.5 times the longest allowed election timeout. */
#define KV_LOCK_TTL_S     10
#define KV_LOCK_SESSION_S 14
#define KV_LOCK_TTL_MAX_S 75

/* The limits that each member applies to a user who has no write permission.
 * Each lock record or lease is charged against them with its size plus
 * KV_READER_OVERHEAD bytes. */
#define KV_READER_OVERHEAD    256
#define KV_READER_BYTES_PER_S (32 << 10)
#define KV_READER_BURST_BYTES (256 << 10)
#define KV_READER_HELD_BYTES  (1 << 20) /* total size of lock records */
#define KV_READER_LEASES_MAX  1024

/* Mounts choose the inode numbers of new files between this value and twice
 * this value.  The store's own numbers are lower. */
#define KV_CHOSEN_NUMBER_MIN (UINT64_C(1) << 52)

static inline bool kv_is_lock(struct bytes key)
{
    return bytes_starts_with(key, KV_LOCKS_PREFIX);
}

/* Returns true if the range can contain only lock records. */
static inline bool kv_are_locks(const struct kv_keys *keys)
{
    return kv_is_lock(keys->key) && !keys_unbounded(keys) &&
           bytes_compare(keys->end, KV_LOCKS_END) <= 0;
}

/* Returns the key of the locked file, which is the record's last field; empty
 * if it is missing. */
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

/* Returns true if the file name in the lock record is a key in `scope`. */
bool kv_lock_is_in(struct bytes record, const struct kv_keys *scope);
/* Returns true if the lock record has the syntax and size that mounts write. */
bool kv_lock_is_well_formed(struct bytes record);
/* Returns a revision at which the locked file had the name that is stored in
 * the lock record, or 0 if the record contains no revision. */
int64_t kv_lock_revision(struct bytes record);
/* Parses the key of a lock record.  Returns false for any other key. */
bool kv_lock_key_read(struct bytes key, uint64_t *ret_file, int64_t *ret_lease);
/* Given the key of a lock record, returns the range of all lock records of the
 * same file. The range borrows `key` and `end`. */
struct kv_keys kv_lock_file_keys(struct bytes key,
                                 uint8_t end[KV_LOCK_FILE_SIZE]);
/* Returns the inode number in a key's attribute record, or 0 if it has none. If
 * it has one and ret_rest is not NULL, *ret_rest is set to the remaining
 * fields. */
uint64_t kv_recorded_number(struct bytes attrs, struct bytes *ret_rest);
/* Returns the inode number that identifies a file in lock keys: the one in its
 * attribute record, or else `ino`. */
uint64_t kv_lock_file_number(uint64_t ino, struct bytes attrs);

#endif
