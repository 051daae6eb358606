/* .keelfs/txn: a transaction is written, and its answer read on the same
 * descriptor, as often as wanted.
 *
 * The text is that of `etcdctl txn` (lib/kv/txn_text.h), or JSON as etcd's
 * gateway takes it at /v3/kv/txn.  It is read while it is written: a write
 * fails as soon as it has a mistake.  Once it is whole, the next read, fsync or
 * close carries it out.  What was written in part does nothing.
 *
 * After a failure the next read fails too, and the one behind it says why;
 * until then nothing more is taken.  Offsets count from where the answer was
 * first read, so whether somebody seeks before is all the same.
 *
 * Modes are those of files, and a transaction has none: it is for root and who
 * runs the mount.  Users of the store are asked for as everywhere (U1). */
#ifndef FS_CONTROL_TXN_H
#define FS_CONTROL_TXN_H

#include "fs/core/internal.h"

/* What open files may keep in all. */
#define FS_TXNS_BYTES_MAX (UINT64_C(256) << 20)

struct fs_txn;

struct fs_txn *fs_txn_new(struct fs *fs);
struct fs_carry;
/* To another process: an answer that can be read still. */
void fs_txn_carry(struct fs_carry *c, struct fs_txn *t);
/* As soon as nothing is under way. */
void fs_txn_free(struct fs_txn *t);

void fs_txn_write(fuse_req_t req, struct fs_txn *t, struct bytes data);
/* Carries out a text that is whole, and replies.  size, offset: of a read. */
enum fs_txn_caller { FS_TXN_READS, FS_TXN_CLOSES, FS_TXN_SYNCS };
void fs_txn_run(fuse_req_t req, struct fs_txn *t, enum fs_txn_caller caller,
                size_t size, off_t offset);

#endif
