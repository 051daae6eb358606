/* What the cluster knows of the locks on one file: for each mount that has an
 * interest in it, one key with that mount's lease, so that all of it ends with
 * the mount.
 *
 *     \0keelfs/locks/FILE/SESSION
 *
 * FILE is the file's number (st_ino), SESSION the lease, both with 16
 * hexadecimal digits.  The value is text, a line for each fact, and the name of
 * the file behind the last one.  Pure.
 */
#ifndef FS_LOCK_RECORD_H
#define FS_LOCK_RECORD_H

#include "fs/lock/table.h"
#include "lib/base/buf.h"
#include "lib/kv/locks.h"

#define FS_LOCKS_PREFIX     KV_LOCKS_PREFIX
#define FS_LOCKS_PREFIX_END KV_LOCKS_END
#define FS_LOCK_LINE_MAX    ((size_t)95) /* bytes for one lock or waiter */

struct fs_lock_record {
    bool all; /* the mount alone decides who has the file: its locks need not be
                 here, until somebody else waits */
    uint64_t member; /* through which it is mounted */
    int64_t seen;    /* kv_lock_revision(); only written */
    struct fs_lock_table held;
    struct fs_lock_table waits; /* in order */
    struct bytes name;          /* the file's key; in `read`, borrowed */
};

/* The key, or with session 0 the beginning of all keys of the file; ret is
 * replaced. */
void fs_lock_key(uint64_t file, uint64_t session, struct buf *ret);
/* False: it is none. */
bool fs_lock_key_parse(struct bytes key, uint64_t *ret_file,
                       uint64_t *ret_session);

/* ret is replaced. */
void fs_lock_record_write(const struct fs_lock_record *r, struct buf *ret);
/* At most one line more than the size that it has without waiters. */
size_t fs_lock_record_size_max(const struct fs_lock_record *r);
/* Whatever is there; lines that are not understood are left out.  The tables
 * are the caller's to free, and must be empty before. */
void fs_lock_record_read(struct bytes value, struct fs_lock_record *ret);

#endif
