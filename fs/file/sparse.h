/* Edits a large value without fetching it (fs-F61).
 *
 * While no handle reads a file, its write buffer may be *sparse*: the draft has
 * the size of the whole file, but zeros in place of the old value, of which
 * `before` has the size. The edits are published as a patch. Whatever needs the
 * old bytes fetches them, as for a buffer that only appends (append_only.c). */
#ifndef FS_FILE_SPARSE_H
#define FS_FILE_SPARSE_H

#include "fs/file/handle.h"

/* Whether a handle with these flags of open(2) can begin without the file's
 * value.
 */
bool fs_open_needs_no_value(const struct fs *fs, const struct fs_node *n,
                            int flags);
/* Prepares the buffer for an edit other than an append. Returns false if the
 * caller must first fetch the value, with fs_handle_fetch(). */
bool fs_writing_takes_edit(struct fs_writing *w);
/* Lays a sparse buffer's edits over an unknown value of this size. */
void fs_sparse_rebase(struct fs_writing *w, uint64_t size);
/* Returns the file's sparse buffer, or NULL. */
struct fs_writing *fs_sparse_buffer(const struct fs_node *n);
/* Fills the empty patch with the edits of a sparse buffer. */
void fs_sparse_patch(const struct fs_writing *w, struct kv_patch *ret);

/* Whether a sparse buffer was wholly overwritten and truncated to its old size.
 * It then needs a newer value, to tell an append from a rewrite (fs-F73). */
bool fs_sparse_sets_length(const struct fs_writing *w);
/* Lays the buffer's edits over that value, which may be newer than its base. */
void fs_sparse_fill(struct fs_writing *w, struct bytes value);

#endif
