/* Keeps the kernel from counting the removal of a hard link twice.
 *
 * The kernel decrements its link count when an UNLINK or a replacing RENAME
 * returns. If it has adopted the new count from another reply by then, the
 * count can reach 0 although the file has a name, and link(2) fails with
 * ENOENT. */
#ifndef FS_CORE_UNLINKING_H
#define FS_CORE_UNLINKING_H

#include "fs/core/call.h"

/* Called before the call removes a name of `n`, which may be NULL. */
void fs_unlinking_begin(const struct fs_call *c, const struct fs_node *n);
/* Called when that call is about to report its success. */
void fs_unlinking_end(const struct fs_call *c);
/* Called before a reply with the file's attributes. Makes the kernel ignore
 * them if it has yet to decrement its count. */
void fs_unlinking_guard(struct fs *fs, const struct fs_node *n);

#endif
