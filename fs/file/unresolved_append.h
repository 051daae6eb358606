/* An append whose outcome is unknown must be neither lost nor repeated. So its
 * write buffer remembers the attempt (struct fs_unresolved) until it is known
 * whether the store has applied it. */
#ifndef FS_FILE_UNRESOLVED_APPEND_H
#define FS_FILE_UNRESOLVED_APPEND_H

#include "fs/file/handle.h"

/* Whether there is such an append, and only a publication can resolve it. */
static inline bool fs_append_has_id(const struct fs_writing *w)
{
    return w->unresolved.kind == FS_UNRESOLVED_BY_ID ||
           w->unresolved.kind == FS_UNRESOLVED_COMMITTED;
}

/* Called when the publication's transaction has failed. */
void fs_append_remember(struct fs_writing *w);
void fs_append_forget(struct fs_writing *w);

/* Returns true if the store must be asked for the outcome. The query is then
 * ready in the publication's request. */
bool fs_append_build_query(struct fs_writing *w);
/* Takes that query's response. ST_OK: the publication can continue. */
enum status fs_append_resolve(struct fs_writing *w, enum status st) MUST_USE;
/* Looks for an append without an ID in the stored file. If it is there, rebases
 * the buffer on the file, and returns how many bytes of the buffer's value are
 * stored. Otherwise returns 0. */
size_t fs_append_resolve_by_value(struct fs_writing *w,
                                  const struct kv_item *item);

/* Called before a write at an offset, or with `size` before a truncation
 * (otherwise UINT64_MAX). An append of unknown outcome is recognized by its
 * bytes, so it is published before they change. Returns true if the call waits
 * for that; it then fails, or continues with `next`. */
bool fs_append_delays(struct fs_call *c, struct fs_writing *w, uint64_t size,
                      fs_step *next);

void fs_unresolved_carry(struct fs_carry *c, struct fs_unresolved *u);

#endif
