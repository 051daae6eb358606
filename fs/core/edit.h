/* Builds the edits (lib/kv/edit.h) of a mount's files. */
#ifndef FS_CORE_EDIT_H
#define FS_CORE_EDIT_H

#include "fs/core/call.h"
#include "lib/kv/edit.h"

/* Whether the request's last response has refused an edit. The next attempt
 * then compares the file's revision, which also brings the inode up to date. */
bool fs_edit_was_refused(const struct fs_request *r);
/* Whether the request's next attempt can be an edit of this file. */
bool fs_edit_is_possible(const struct fs_request *r, const struct fs_node *n);

/* Returns an edit that changes nothing yet. `checked` selects the attributes on
 * which the caller's permission depends. */
struct kv_edit fs_edit_of(const struct fs_node *n, uint32_t checked);

/* Turns a compare of the file's revision, and a put of its attributes, into the
 * edit. `storage` receives the encoding. */
void fs_edit_attributes(const struct kv_edit *e, const struct fs_node *n,
                        struct kv_compare *compare, struct kv_put *put,
                        struct buf *storage);

#endif
