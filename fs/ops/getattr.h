/* Attributes, asked of the store. */
#ifndef FS_OPS_GETATTR_H
#define FS_OPS_GETATTR_H

#include "fs/core/call.h"

/* Ends the call with the attributes of c->handle, if there is one; else with
 * those of c->node, or of what the asker has written to the file itself. */
void fs_getattr_reply(struct fs_call *c);
/* What a view shows. */
void fs_attr_of_handle(const struct fs_handle *h, struct stat *ret);

#endif
