/* The parts of a transaction that concern files and not only keys: `put --mode`
 * and `get --stat` (lib/kv/txn_text.h). */
#ifndef FS_CONTROL_TXN_ATTRS_H
#define FS_CONTROL_TXN_ATTRS_H

#include "fs/core/call.h"
#include "lib/kv/txn_text.h"

/* Like fs_owners_wait(), for the owners of all puts. */
bool fs_txn_attrs_wait(struct fs_call *c, const struct txn_text *t,
                       fs_step *next);
/* Completes the puts' attribute records, and leaves the values out of the gets
 * that would make the response too large. Call it once, just before the
 * transaction is sent. */
enum status fs_txn_attrs_prepare(struct fs *fs, struct txn_text *t,
                                 struct fault *reterr) MUST_USE;
/* For txn_text_result(): appends the line of one `get --stat`. `call` is the
 * fs_call that has got the response. */
void fs_txn_attrs_put_stat(void *call, struct buf *to,
                           const struct kv_range_spec *get,
                           const struct kv_range_result *found);

#endif
