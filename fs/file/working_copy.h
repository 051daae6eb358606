/* Decides which write buffer a handle uses (fs-W1).
 *
 * A file has at most one working copy. All its writable handles show that
 * buffer and edit it, whichever process they belong to. Any other buffer is
 * private to the processes that have edited it and their descendants. That is
 * normally a replacement, which begins when a program opens a file with O_TRUNC
 * or empties it through a write-only handle. */
#ifndef FS_FILE_WORKING_COPY_H
#define FS_FILE_WORKING_COPY_H

#include "fs/file/handle.h"

/* Returns the file's working copy, or NULL. */
struct fs_writing *fs_working_copy(const struct fs_node *n);
static inline bool fs_writing_is_private(const struct fs_writing *w)
{
    return w != fs_working_copy(w->node);
}
/* Makes a writable handle show the working copy, unless it has a private buffer
 * or is still reading a value that was replaced. Called before each use. */
void fs_working_copy_join(struct fs_handle *h);
/* fstat does not say which handle it is for. If `h` is a reader that lacks
 * other processes' writes, returns a handle of the same process that shows
 * them, since a wrong size does a writer more harm. Otherwise returns `h`. */
struct fs_handle *fs_handle_prefer_writer(struct fs_handle *h, uint32_t thread);
/* Returns the buffer that an edit through the handle would go to, or NULL. */
struct fs_writing *fs_writing_of(const struct fs_handle *h, uint32_t thread);

/* Empties the file for the caller's family alone. `committed` is the size of
 * the newest committed value. The buffer is an ordinary working copy if the
 * file is empty and has no other writer. */
struct fs_writing *fs_writing_replace(struct fs_handle *h,
                                      const struct fs_asker *who,
                                      uint64_t committed);
/* Whether a process outside the family of `thread` has edited the buffer
 * through a handle other than `h`, which may be NULL. */
bool fs_writing_has_stranger(const struct fs_writing *w,
                             const struct fs_handle *h, uint32_t thread);

/* Called before an edit of `w`, which is NULL if the edit will begin a buffer.
 * Returns true if the call must first wait for a publication, and will continue
 * with `next`. Needs c->node. */
bool fs_edit_waits(struct fs_call *c, struct fs_writing *w, fs_step *next);

/* An edit of the working copy is repeated in each replacement that is in
 * progress, which would otherwise undo it (fs-W2). Returns the first such
 * replacement after `after`, which may be NULL. Returns NULL at the end, and if
 * `w` is not the working copy. */
struct fs_writing *fs_replacement_next(const struct fs_writing *w,
                                       const struct fs_writing *after);
bool fs_replacement_is_open(const struct fs_node *n);
/* Puts the bytes that other processes have appended behind the contents. */
void fs_replacement_add_appends(struct fs_writing *r);

/* Returns a replacement that is yet to be published, and had begun when
 * fs->uses had this value; or NULL. */
struct fs_writing *fs_replacement_pending(const struct fs_node *n,
                                          uint64_t uses);

#endif
