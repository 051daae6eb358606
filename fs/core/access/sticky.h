/* The sticky bit: only a name's owner, the directory's owner and a process with
 * CAP_FOWNER may remove or replace a name in a sticky directory. */
#ifndef FS_CORE_ACCESS_STICKY_H
#define FS_CORE_ACCESS_STICKY_H

#include "fs/core/call.h"

/* Returns true if the sticky bit forbids the call, which has then failed with
 * EPERM. */
bool fs_names_stick(struct fs_call *c, const struct fs_target *t);

#endif
