/* flock(2) and fcntl(2) locks on open files.
 *
 * The kernel keeps no locks of its own for this mount, and sends every request
 * here. A request that must wait is a suspended call: it holds no thread, has
 * no deadline, and ends with EINTR on a signal. */
#ifndef FS_LOCK_LOCK_H
#define FS_LOCK_LOCK_H

#include "fs/core/internal.h"

struct fs_handle;
struct fs_writing;
struct fs_locks;

struct fs_locks *fs_locks_new(struct fs *fs);
/* Starts loading and watching the cluster's lock records. */
void fs_locks_begin(struct fs *fs);
/* Continues the call once the lock records are loaded, or loading them was
 * denied. */
struct fs_call;
void fs_locks_await(struct fs_call *c, void (*next)(struct fs_call *c));
/* Releases all locks. The store request that does so may still be in flight on
 * return. */
void fs_locks_end(struct fs *fs);
/* Whether no store request for locks is in flight. */
bool fs_locks_are_idle(const struct fs *fs);
void fs_locks_free(struct fs *fs);

void fs_getlk(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *file,
              struct flock *lock);
void fs_setlk(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *file,
              struct flock *lock, int sleep);
void fs_flock(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *file,
              int operation);

/* Handle FLUSH and RELEASE. Each publishes the holders' writes, releases the
 * locks that end with this close, and then passes the request to `close`. If
 * there are no such locks, `close` is called immediately. */
typedef void fs_close_handler(fuse_req_t req, struct fs_handle *h);
void fs_lock_flush(fuse_req_t req, const struct fuse_file_info *file,
                   fs_close_handler *close);
void fs_lock_release(fuse_req_t req, const struct fuse_file_info *file,
                     fs_close_handler *close);

/* Whether the caller holds a lock that was lost, or has inherited one
 * (fence.c). */
bool fs_lock_has_lost(struct fs *fs, const struct fs_asker *who);
/* Adds the locks that the caller holds or has inherited to `f`, the set of
 * locks that must still be held when a change is committed. Call it while the
 * caller waits for the reply: the caller may exit before its change is sent,
 * and then /proc no longer shows its ancestors. */
void fs_lock_note(struct fs *fs, struct fs_fence *f,
                  const struct fs_asker *who);
/* Like fs_lock_note(), but for a write buffer. Adds the locks of processes that
 * share a descriptor with the buffer's writers, and locks that were granted
 * after the writes. */
void fs_lock_note_writers(struct fs_writing *w);
/* Returns the state of the fence's locks, and chooses the lock record that the
 * transaction must compare. */
enum fs_fence_state fs_lock_check(struct fs *fs, struct fs_fence *f);

/* Whether a writer of the buffer holds a lock on its file. */
bool fs_writer_has_lock(const struct fs_writing *w);
void fs_coherence_fini(struct fs *fs);

/* Takes the lock that lets only one mount map the file for writing (mapping.c),
 * for a page request of c->handle. Returns false if the request can proceed at
 * once. Otherwise the call waits, and continues with `next`, which must call
 * this function again. If the lock is refused, the call continues with
 * c->fallback, or fails if that is NULL. */
bool fs_mapping_waits(struct fs_call *c, struct fs_pages *p,
                      void (*next)(struct fs_call *c));
/* Updates or releases this mount's lock for writable mappings of the file,
 * after a change of p->use or p->yield. */
void fs_mapping_review(struct fs_pages *p);
/* Whether a process that has lost a lock or its mapped changes may still have a
 * writable mapping. Its stores to cached pages cause no request, so nothing
 * from those pages may be published (fs-M11). */
bool fs_mapping_has_former_holder(const struct fs_node *n);
/* Keeps the buffer from being committed once the mapping lock is lost. */
void fs_mapping_fence(const struct fs_pages *p, struct fs_writing *w);

/* The attribute user.keelfs.lock_revision. */
#define FS_LOCK_TOKEN_NAME "user.keelfs.lock_revision"
void fs_lock_token(fuse_req_t req, fuse_ino_t id, size_t size);

/* Whether a process that uses the handle had a lock on the file, and lost it
 * when the mount's lease expired. Reads and writes then fail with EIO until
 * that lock is released. */
bool fs_lock_is_lost(const struct fs_handle *h);

#endif
