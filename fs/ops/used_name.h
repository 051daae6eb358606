/* Finds the name of a hard-linked file that a request about its attributes
 * refers to. The request has neither a name nor a file handle, but inotify
 * events, leases and roles depend on the name. */
#ifndef FS_OPS_USED_NAME_H
#define FS_OPS_USED_NAME_H

#include "fs/core/call.h"

/* Makes the call use the name in its system call's path, or the name by which
 * its descriptor was opened. Then continues with `next`, possibly after a wait.
 * The call must come from fs_call_begin_on(). */
void fs_used_name_select(struct fs_call *c, fs_step *next);

#endif
