/* Publishes a write buffer as an edit (lib/kv/edit.h), which other writers of
 * the file cannot make fail. */
#ifndef FS_FILE_PUBLISH_EDIT_H
#define FS_FILE_PUBLISH_EDIT_H

#include "fs/file/handle.h"

/* Sets the value and the edit of *ret, and returns true, if the next attempt is
 * to be an edit. */
bool fs_publish_as_edit(struct fs_writing *w, struct kv_put *ret);

/* An append whose outcome is unknown must be neither lost nor repeated by the
 * buffer's next publication. So the buffer remembers the attempt's write ID,
 * and first asks the store what became of it. */

/* Called when an edit has failed. */
void fs_append_remember(struct fs_writing *w);
bool fs_append_is_unresolved(const struct fs_writing *w);
/* Returns true if it has sent a query, with the publication's request. */
bool fs_append_asks(struct fs_writing *w);
/* Takes that query's outcome. ST_OK: the publication can continue. */
enum status fs_append_resolve(struct fs_writing *w, enum status st) MUST_USE;

/* Called before a write at an offset, or with `size` before a truncation
 * (otherwise UINT64_MAX). An append of unknown outcome is recognized by its
 * bytes, so it is published before they change. Returns true if the call waits
 * for that; it then fails, or continues with `next`. */
bool fs_append_delays(struct fs_call *c, struct fs_writing *w, uint64_t size,
                      fs_step *next);

#endif
