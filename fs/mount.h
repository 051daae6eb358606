/* The mount's own threads; absent when attached to a socket. */
#ifndef FS_MOUNT_H
#define FS_MOUNT_H

#include "fs/core/internal.h"

/* Starts the replay helpers, and replays with them; unless events are off. */
enum status fs_helpers_start(struct fs *fs, struct fault *reterr) MUST_USE;
/* After the device has been closed: waits for the helpers to end. */
void fs_helpers_stop(struct fs *fs);
/* The descriptor on which helpers' results come; -1: no helpers. */
int fs_helpers_fd(const struct fs *fs);
size_t fs_helpers_on_readable(struct fs *fs);
/* Makes an idle page worker open the inode with this FUSE node ID. */
void fs_helpers_start_page_job(struct fs *fs, size_t worker, uint64_t id);
/* Returns the index of the page worker that has this thread ID, or
 * FS_PAGE_WORKERS if there is none. */
size_t fs_helpers_page_worker(const struct fs *fs, uint32_t thread);

#endif
