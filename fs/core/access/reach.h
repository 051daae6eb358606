/* Permission checks for a file's name that the request does not contain.
 *
 * The kernel passes only an inode with a request about attributes. The name
 * that the mount has for it need not be one that the caller has used: it may be
 * another hard link, or the file may have been moved. */
#ifndef FS_CORE_ACCESS_REACH_H
#define FS_CORE_ACCESS_REACH_H

#include "fs/core/call.h"

/* Whether the caller may search every directory from the mount's root to the
 * file `key`, which the mount must show. */
bool fs_may_reach(const struct fs_call *c, struct bytes key);

/* Returns 0 if the caller can reach the selected name of the file c->node.
 * Returns EACCES if it may not search the name's directory, and ESTALE if it
 * may not search a directory further up. ESTALE makes the kernel look up the
 * path again, which shows that a caller has come from its working directory or
 * through a bind mount. */
int fs_reach_refusal(const struct fs_call *c);

/* Returns the errno that unlinking the file `key` in its directory would give
 * the caller, or 0. `file` holds the file's attributes. */
int fs_removal_refusal(const struct fs_call *c, struct bytes key,
                       const struct stat *file);

#endif
