/* What a mount does without a quorum (docs/operations/OUTAGES.md). */
#ifndef FS_CORE_QUORUM_H
#define FS_CORE_QUORUM_H

#include "fs/core/call.h"

/* Whether a write that begins now may succeed: there is a leader, or one is
 * expected soon and calls wait for it.  Otherwise writes fail with EROFS. */
bool fs_is_writable(struct fs *fs);
/* Starts polling for a leader, so that fs_is_writable() can measure the time
 * without one even if the store does not report it. */
void fs_poll_leader(struct fs *fs);

/* Returns the Unix time, in seconds, since which the mount has shown the last
 * known state, or 0 if it shows the current one. */
int64_t fs_stale_since_s(const struct fs *fs, const struct kv_status *status);
/* Whether consistency=available has fallen back to the last known state. */
bool fs_is_stale(const struct fs *fs);
/* Like fs_is_stale(), but also for consistency=serializable. */
bool fs_is_cut_off(const struct fs *fs);
struct fs_carry;
void fs_stale_carry(struct fs_carry *c);

int64_t fs_read_timeout_ms(const struct fs *fs);
/* The deadline of a call that begins now. */
int64_t fs_call_deadline_ns(struct fs *fs, enum fs_call_kind kind);

/* Shortens the deadline of a call on the mount point itself, such as those of
 * df and stat. When the deadline passes, the call continues with `fallback`. */
void fs_call_hurry(struct fs_call *c, fs_fallback *fallback);

#endif
