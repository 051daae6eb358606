/* Keeps a mount's journal (fs/core/journal.h), and rebuilds the mount from it.
 * The public part is in fs/fs.h. All functions do nothing without a journal. */
#ifndef FS_RECOVERY_H
#define FS_RECOVERY_H

#include "fs/core/internal.h"

/* Commits the changed objects to the journal. Called before each reply to the
 * kernel. */
void fs_recovery_commit(struct fs *fs);
/* Replies to a request that no handler may see: one for a handle that a crash
 * has lost, or from a worker of a killed process. Returns false for others. */
bool fs_recovery_refuses(struct fs *fs, struct bytes request);
/* Commits for the last time, before the mount's state is dismantled. */
void fs_recovery_end(struct fs *fs);
void fs_recovery_free(struct fs *fs);

#endif
