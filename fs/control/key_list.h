/* .keelfs/log/DIRECTORY/%keys lists the keys below a directory, each with the
 * revision of its last change. A program that keeps a copy learns from one read
 * what to read again, however much of the history has been compacted.
 *
 * Its inode is that of %all with a revision that no log has. So it has the same
 * permissions, and needs no new kind in a handover. */
#ifndef FS_CONTROL_KEY_LIST_H
#define FS_CONTROL_KEY_LIST_H

#include "fs/control/vnode.h"

#define FS_KEY_LIST_NAME     "%keys"
#define FS_KEY_LIST_REVISION (-1)

/* Ends a call that opens c->file, with the keys from c->target.below to
 * c->target.end. */
void fs_key_list_open(struct fs_call *c);
/* Appends a key and a newline. What would break the line, or look like an
 * escape, is written as in names. */
void fs_key_line(struct buf *to, struct bytes key);

#endif
