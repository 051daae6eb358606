/* Calls that wait for the unpublished writes of other processes. */
#ifndef FS_OPS_OTHER_WRITERS_H
#define FS_OPS_OTHER_WRITERS_H

#include "fs/core/call.h"

/* For a read-only open of c->node. It publishes pending appends, so that the
 * copy of a log is complete, and waits for a save that is ending. Returns true
 * if `again` is called later. */
bool fs_open_awaits_writers(struct fs_call *c, fs_step *again);
/* Ends an FSYNC of c->handle that has nothing to publish itself. It succeeds
 * once the replacements that other processes have begun are saved. */
void fs_fsync_await_replacements(struct fs_call *c);

#endif
