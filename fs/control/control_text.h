/* What the files of the control directory say. */
#ifndef FS_CONTROL_CONTROL_TEXT_H
#define FS_CONTROL_CONTROL_TEXT_H

#include "fs/control/line_filter.h"
#include "fs/control/vnode.h"

/* Appends the text.  Asks nothing but kv_status(). */
void fs_control_text(struct fs *fs, enum fs_vkind file, struct buf *to);
/* The text of `locks`, for a user who may not see every name. */
void fs_control_locks(struct fs *fs, struct fs_filter *to);

#endif
