/* .keelfs/txn: a process writes a transaction and reads the response on the
 * same descriptor, any number of times.
 *
 * The text is that of `etcdctl txn` (lib/kv/txn_text.h), or the JSON of etcd's
 * gateway at /v3/kv/txn. It is parsed as it is written, so a write fails at the
 * first syntax error. Once the text is complete, the next read, fsync or close
 * executes it. An incomplete text has no effect. After a failure the next read
 * fails too, and the read after that returns the reason; writes are refused
 * until the read has failed.
 *
 * Offsets count from the first read of the response, so it does not matter
 * whether the process seeks first.
 *
 * A transaction bypasses file modes, so only root and the user that runs the
 * mount may open the file. The store's roles apply as for any other request. */
#ifndef FS_CONTROL_TXN_H
#define FS_CONTROL_TXN_H

#include "fs/core/internal.h"

/* The memory limit for all open handles of .keelfs/txn together. */
#define FS_TXNS_BYTES_MAX (UINT64_C(256) << 20)

struct fs_txn;

struct fs_txn *fs_txn_new(struct fs *fs);
struct fs_carry;
/* Saves or restores the unread response, for a handover. */
void fs_txn_carry(struct fs_carry *c, struct fs_txn *t);
/* Frees `t`. If a transaction is in flight, this is deferred until it ends. */
void fs_txn_free(struct fs_txn *t);

void fs_txn_write(fuse_req_t req, struct fs_txn *t, struct bytes data);
/* Executes the transaction if its text is complete, and replies. `size` and
 * `offset` are those of a read. */
enum fs_txn_caller { FS_TXN_READS, FS_TXN_CLOSES, FS_TXN_SYNCS };
void fs_txn_run(fuse_req_t req, struct fs_txn *t, enum fs_txn_caller caller,
                size_t size, off_t offset);
/* Logs a transaction that is still incomplete after the last close. A close
 * cannot fail for that, because another descriptor may write the rest. */
void fs_txn_release(const struct fs_txn *t);

#endif
