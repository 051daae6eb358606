/* Locks that programs take: flock(2) and fcntl(2) on open files.
 *
 * The kernel keeps none of its own for this mount; it asks, and a request that
 * must wait is a parked call: it holds no thread, has no deadline, and ends
 * with EINTR when a signal comes.
 */
#ifndef FS_LOCK_LOCK_H
#define FS_LOCK_LOCK_H

#include "fs/core/internal.h"

struct fs_handle;
struct fs_writing;
struct fs_locks;

struct fs_locks *fs_locks_new(struct fs *fs);
/* From now on it is known who has which locks. */
void fs_locks_begin(struct fs *fs);
/* Continues the call when that is known, or cannot be. */
struct fs_call;
void fs_locks_await(struct fs_call *c, void (*next)(struct fs_call *c));
/* Gives everything up; requests for that may still be in flight. */
void fs_locks_end(struct fs *fs);
/* Whether no request of theirs is in flight. */
bool fs_locks_are_idle(const struct fs *fs);
void fs_locks_free(struct fs *fs);

void fs_getlk(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *file,
              struct flock *lock);
void fs_setlk(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *file,
              struct flock *lock, int sleep);
void fs_flock(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *file,
              int operation);

/* Locks that end with this close: what their holders wrote is published, they
 * are given up, and then `close` handles the request; at once if there are
 * none. */
typedef void fs_close_handler(fuse_req_t req, struct fs_handle *h);
void fs_lock_flush(fuse_req_t req, const struct fuse_file_info *file,
                   fs_close_handler *close);
void fs_lock_release(fuse_req_t req, const struct fuse_file_info *file,
                     fs_close_handler *close);

/* Whether the caller runs under a lock that is lost. */
bool fs_lock_has_lost(struct fs *fs, const struct fs_asker *who);
/* Adds the locks that the caller runs under. It may exit before its change is
 * sent, and then /proc no longer shows its ancestors. */
void fs_lock_note(struct fs *fs, struct fs_fence *f,
                  const struct fs_asker *who);
/* The same for the processes that share the writers' descriptors, and for locks
 * that were granted since they wrote. */
void fs_lock_note_writers(struct fs_writing *w);
/* The state of the locks that were noted. Chooses the record to compare. */
enum fs_fence_state fs_lock_check(struct fs *fs, struct fs_fence *f);

/* Whether somebody who writes it holds a lock on the file. */
bool fs_views_lock(const struct fs_writing *w);
void fs_views_fini(struct fs *fs);

/* The attribute user.keelfs.lock_revision. */
#define FS_LOCK_TOKEN_NAME "user.keelfs.lock_revision"
void fs_lock_token(fuse_req_t req, fuse_ino_t id, size_t size);

/* Whether the file is open here by who had a lock on it and lost it with the
 * lease: until that lock is let go, reads and writes are EIO. */
bool fs_lock_is_lost(const struct fs_handle *h);

#endif
