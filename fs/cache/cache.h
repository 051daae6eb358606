/* Leases that let the kernel cache names and attributes on a linearizable
 * mount; see README.md. On a mount without leases fs->cache is NULL, which
 * every function here accepts. */
#ifndef FS_CACHE_CACHE_H
#define FS_CACHE_CACHE_H

#include "fs/core/call.h"

/* Starts the threads if the options and the store allow leases. */
void fs_cache_start(struct fs *fs);
/* Stops the threads and frees the cache. The FUSE device must be closed, or the
 * cache drained, before this call. */
void fs_cache_stop(struct fs *fs);
/* Revokes all leases. Returns true once no lease or descriptor is left. The
 * mount is draining, so no new lease is granted. */
bool fs_cache_drain(struct fs *fs);
/* Revokes all leases and grants no more. Called when the filesystem was
 * unmounted in this mount namespace. */
void fs_cache_unmounted(struct fs *fs);

/* Returns the descriptor that becomes readable when a thread has finished a
 * job, or -1 if there are no threads. */
int fs_cache_fd(const struct fs *fs);
size_t fs_cache_on_readable(struct fs *fs);
void fs_cache_figures(const struct fs *fs, struct fs_figures *ret);

/* Delays a raw FUSE request if it could disturb the grant of a lease
 * (contention.c). Returns true if the request was copied, to be handled
 * later. */
bool fs_cache_holds(struct fs *fs, struct bytes request);
/* Whether the request comes from one of the threads that grant and revoke cache
 * leases (threads.h). */
bool fs_cache_is_own(const struct fs *fs, fuse_req_t req);
extern const struct fuse_lowlevel_ops fs_cache_operations;

/* Counts a program's LOOKUP of the inode. Repeated look-ups lead to a lease. */
void fs_cache_note_lookup(const struct fs_call *c, struct fs_node *n);
/* Leases the file's attributes for a LOOKUP reply that follows at once. Returns
 * false if the kernel must not cache them. */
bool fs_cache_lease_attr(struct fs *fs, const struct fs_node *n);
/* Whether the kernel of a noopen mount may keep the directory's attributes. A
 * leased directory gets no LOOKUP, so that requires that every later change
 * below it will invalidate them. */
bool fs_cache_may_keep_times(const struct fs_node *n);
/* Replies to a GETATTR from the inode table and returns true, if the file is
 * leased. */
bool fs_cache_reply_attr(struct fs *fs, fuse_req_t req, struct fs_node *n);
/* Keeps a reference to the file's whole value, if the file is leased and the
 * memory limit allows it. `revision` is the value's mod_revision. */
void fs_cache_keep_value(const struct fs_node *n, struct payload *value,
                         int64_t revision);
/* Returns the kept value if a linearizable read would return it now, and
 * otherwise NULL. The value is borrowed, and `ret` gets its metadata. */
struct payload *fs_cache_value(const struct fs_node *n, struct kv_item *ret);
/* Whether the kernel may have resolved a path to the inode from its cache,
 * without sending a LOOKUP. */
bool fs_cache_hides_lookups(const struct fs *fs, const struct fs_node *n);
/* Called at an open for writing. Returns true if the call waits until the
 * file's lease is revoked; it then continues with `next`. */
bool fs_cache_waits(struct fs_call *c, struct fs_node *n, fs_step *next);
/* Revokes the lease on the inode's name, and stops keeping that name in the
 * kernel's cache. Called when the inode has lost its name in the inode
 * table. */
void fs_cache_unnamed(struct fs_node *n);

extern const struct fs_node_part fs_cache_part;

#endif
