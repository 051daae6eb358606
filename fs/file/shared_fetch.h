/* Lets the opens of a large file on a remote mount share one fetch.
 *
 * Each open still makes its own read, which authorizes it and finds the current
 * version. That read omits the value if a handle has it already. */
#ifndef FS_FILE_SHARED_FETCH_H
#define FS_FILE_SHARED_FETCH_H

#include "fs/core/call.h"

/* Like fs_call_ask_or_fail(), for the prepared read of c->node. If the call has
 * to wait for another fetch, it continues with `again` instead. Uses c->kept.
 */
void fs_shared_fetch(struct fs_call *c, fs_step *next, fs_step *again);

#endif
