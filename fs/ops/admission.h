/* Refuses an open or an edit that the store would not save, because few
 * programs check the result of close(2).
 *
 * The store's status and its forecast (lib/kv/forecast.h) only raise a doubt.
 * The store then decides, by a probe: a transaction whose compare never holds.
 * So an ordinary write costs no request, and a new right or free space counts
 * at once. */
#ifndef FS_OPS_ADMISSION_H
#define FS_OPS_ADMISSION_H

#include "fs/core/call.h"

/* These return true if the call may proceed. Otherwise it has failed, or
 * `again` is called later and must repeat the check. */

/* For an open for writing of c->target.key. `item` is NULL for a new file. */
bool fs_admits_open(struct fs_call *c, const struct kv_item *item,
                    fs_step *again);
/* For an edit of these bytes through c->handle, whose write buffer is not being
 * published. A refused write leaves that buffer partial (fs-F25). */
bool fs_admits_write(struct fs_call *c, uint64_t offset, uint64_t size,
                     fs_step *again);
bool fs_admits_growth(struct fs_call *c, uint64_t offset, uint64_t size,
                      fs_step *again);

/* Asks whether the store would now accept the write buffer of c->handle, apart
 * from prefix quotas. `next` finds the response in fs_call_status(). */
void fs_probe_buffer(struct fs_call *c, fs_step *next);
/* Whether a value may not fit even if that probe has succeeded. */
bool fs_room_is_doubtful(const struct fs *fs, uint64_t size);

#endif
