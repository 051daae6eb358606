/* Invalidates the kernel's caches on a serializable or noopen mount, for
 * changes that no replay covers. See also fs/noopen/README.md. On other mounts
 * these functions do nothing. */
#ifndef FS_NOTIFY_INVALIDATION_H
#define FS_NOTIFY_INVALIDATION_H

#include "fs/notify/replay.h"

/* Whether the kernel caches attributes until they are invalidated. */
bool fs_needs_invalidation(const struct fs *fs);

/* Called for each event, before it is applied to the inode table. */
void fs_invalidate_for_event(struct fs *fs, const struct kv_event *e);
/* Called for each named inode when the mount loses its watch. */
void fs_invalidate_lost(struct fs *fs, struct fs_node *n);
/* Called when a replay was dropped, or its system call failed. */
void fs_invalidate_for_failure(struct fs *fs, const struct fs_op *op);

#endif
