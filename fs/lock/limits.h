/* Limits on the lock requests of each local user.
 *
 * Users share two pools: the mount's pending requests, and each file's ranges.
 * A user may hold at most twice as much of a pool as is still free, so one user
 * cannot exhaust it. A reader, which is a user who may not write the file, has
 * fixed limits too, because its locks are writes to the store. */
#ifndef FS_LOCK_LIMITS_H
#define FS_LOCK_LIMITS_H

#include "fs/lock/state.h"

/* The most pending lock requests of a mount: three quarters of FS_CALLS_MAX. */
#define FS_LOCK_REQUESTS_POOL 3072
#define FS_LOCK_RANGES_POOL   12288

#define FS_LOCK_READER_REQUESTS 256
/* The most ranges that a user without write permission may lock in one file. */
#define FS_LOCK_READER_RANGES 512
/* The most bytes that the locks of a user without write permission may take in
 * all lock records together. */
#define FS_LOCK_READER_BYTES (1U << 20)

/* The rate limit for readers (users who may not write the file). Each commit is
 * charged FS_LOCK_COMMIT_NS, and as much again for each FS_LOCK_COMMIT_BYTES of
 * the lock record. */
#define FS_LOCK_COMMIT_NS    20000000LL
#define FS_LOCK_COMMIT_BYTES 512
#define FS_LOCK_BURST_NS     (500 * FS_LOCK_COMMIT_NS)

/* Whether the caller is a reader, that is, may not write c->node. */
bool fs_lock_is_reader(const struct fs_call *c);

/* Counts the request against its user's limits, and calls `next` as soon as the
 * rate limit allows. If the user has too many requests, the call fails with
 * ENOLCK. */
void fs_lock_admit(struct fs_call *c, fs_step *next);
/* Stops counting a request that has ended, whether or not it was admitted. */
void fs_lock_dismiss(struct fs_lock_request *a);
/* Charges the commit of l->value to the rate limit of the user who made the
 * file's last request. */
void fs_lock_charge(const struct fs_locked *l);
void fs_lock_users_free(struct fs *fs);

/* Whether the requesting user would still be within the limits on locked ranges
 * if the request were applied to the table `held`. */
bool fs_lock_has_room(const struct fs_locked *l,
                      const struct fs_lock_table *held,
                      const struct fs_lock_request *a);
/* Whether one more request could grow the lock record to a size that the store
 * may refuse. The mount must then commit the request before it takes effect. */
bool fs_lock_may_outgrow(const struct fs_locked *l);

#endif
