/* Attributes that the kernel takes from the answer to a look-up.
 *
 * stat(2) is a look-up and a GETATTR.  Where this side is all of its cluster,
 * the look-up's answer is as good as the other's would be, if nobody has the
 * file open: then it holds for a tick of the kernel's clock, and there is no
 * GETATTR.  What asks by name looks up again; for all others a change takes the
 * attributes back before anybody hears of it.
 */
#ifndef FS_CORE_ATTR_CACHE_H
#define FS_CORE_ATTR_CACHE_H

#include "fs/core/inode.h"

/* For how many seconds they hold; 0: GETATTR is to ask. */
double fs_kept_attr_s(struct fs *fs, struct fs_node *n);
/* Another has changed the file, or it is opened after a change that came before
 * the kernel knew it.  The notification takes no lock that a request may hold,
 * and waits for nobody. */
void fs_kept_attr_end(struct fs *fs, struct fs_node *n);

#endif
