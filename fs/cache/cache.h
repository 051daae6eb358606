/* Leases that let the kernel cache names and attributes on a linearizable
 * mount; see README.md.  fs->cache is NULL where there are none, and every
 * function here accepts that. */
#ifndef FS_CACHE_CACHE_H
#define FS_CACHE_CACHE_H

#include "fs/core/call.h"

/* Starts the threads if the options and the store allow leases. */
void fs_cache_start(struct fs *fs);
/* After the device was closed, or the cache drained. */
void fs_cache_stop(struct fs *fs);
/* Revokes everything.  True: no lease or descriptor is left.  The mount is
 * draining, so nothing is granted. */
bool fs_cache_drain(struct fs *fs);
/* The mount has left this namespace: there are no leases from now on. */
void fs_cache_unmounted(struct fs *fs);

/* The threads' reports, to be polled; -1: there are no threads. */
int fs_cache_fd(const struct fs *fs);
size_t fs_cache_on_readable(struct fs *fs);
void fs_cache_figures(const struct fs *fs, struct fs_figures *ret);

/* True: the request was copied, and will be handled a moment later. */
bool fs_cache_holds(struct fs *fs, struct bytes request);
/* Whether the request comes from the pinner or the keeper. */
bool fs_cache_is_own(const struct fs *fs, fuse_req_t req);
extern const struct fuse_lowlevel_ops fs_cache_operations;

/* A program's LOOKUP has found the inode, which may earn it a lease. */
void fs_cache_note_lookup(const struct fs_call *c, struct fs_node *n);
/* Answers a GETATTR from the inode table if the file is leased. */
bool fs_cache_reply_attr(struct fs *fs, fuse_req_t req, struct fs_node *n);
/* Whether a request may have reached the inode by path without a LOOKUP. */
bool fs_cache_hides_lookups(const struct fs *fs, const struct fs_node *n);
/* For an open for writing.  True: the call waits for the revocation of the
 * file's lease, and continues with `next`. */
bool fs_cache_waits(struct fs_call *c, struct fs_node *n, fs_step *next);
/* The inode table has taken the inode's name away. */
void fs_cache_unnamed(struct fs_node *n);

extern const struct fs_node_part fs_cache_part;

#endif
