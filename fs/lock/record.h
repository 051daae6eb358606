/* Lock records: the locks on one file, as the cluster stores them. Each mount
 * that holds or waits for a lock on the file has one key. The key is attached
 * to the mount's lease, so it disappears with the mount:
 *
 * \0keelfs/locks/FILE/SESSION
 *
 * FILE is the file's st_ino and SESSION the lease ID, each with 16 hexadecimal
 * digits. The value is text, with one field per line and the file's name last.
 * This module has no state and does no I/O. */
#ifndef FS_LOCK_RECORD_H
#define FS_LOCK_RECORD_H

#include "fs/lock/table.h"
#include "lib/base/buf.h"
#include "lib/kv/locks.h"

#define FS_LOCKS_PREFIX     KV_LOCKS_PREFIX
#define FS_LOCKS_PREFIX_END KV_LOCKS_END
/* Holders are paused or killed this long before the lease can expire. */
#define FS_LOCK_KILL_NS  1500000000LL
#define FS_LOCK_LINE_MAX ((size_t)95) /* bytes for one lock or waiter */

struct fs_lock_record {
    /* No other mount uses the file's locks. This mount grants them without the
     * store, and need not record them until another mount waits. */
    bool all;
    uint64_t member; /* that has the mount; 0 for a remote mount */
    /* A revision at which the file had `name`, for kv_lock_revision().
     * fs_lock_record_read() does not set it. */
    int64_t seen;
    struct fs_lock_table held;
    struct fs_lock_table waits; /* in order of arrival */
    struct bytes name;          /* the file's key; borrowed from the value */
};

/* Sets `ret` to the record's key or, with session 0, to the prefix of all
 * records of the file. */
void fs_lock_key(uint64_t file, uint64_t session, struct buf *ret);
/* Returns false if this is not the key of a lock record. */
bool fs_lock_key_parse(struct bytes key, uint64_t *ret_file,
                       uint64_t *ret_session);

/* Replaces the contents of `ret` by the encoded record. */
void fs_lock_record_write(const struct fs_lock_record *r, struct buf *ret);
/* Returns an upper bound on the encoded size of `r` without its waiters. The
 * bound is too high by at most one line. */
size_t fs_lock_record_size_max(const struct fs_lock_record *r);
/* Parses any value, and skips lines that it does not understand. The tables in
 * *ret must be empty, and the caller frees them. */
void fs_lock_record_read(struct bytes value, struct fs_lock_record *ret);

#endif
