/* The parts of a publication that its state machine (publish.c) calls. None of
 * them sends a request or changes the publication's state. */
#ifndef FS_FILE_PUBLISH_PRIVATE_H
#define FS_FILE_PUBLISH_PRIVATE_H

#include "fs/file/handle.h"

/* The file's new value, from fs_writing_offset() on. The draft is copied only
 * if its base has changed. */
static inline struct bytes fs_publish_value(const struct fs_writing *w)
{
    return buf_bytes(w->rebased ? &w->publication.merged : &w->draft.content);
}

/* Whether the file is removed, and its old value was never fetched. Handles
 * cannot pin the result then, so they keep showing the write buffer. */
static inline bool fs_writing_has_only_copy(const struct fs_writing *w)
{
    return fs_node_is_gone(w->node) && w->before.size > 0;
}

/* --- publish_txn.c --- */

/* The size and checksum of the whole new value. For a sparse buffer only the
 * store knows the checksum (kv_put.ranges). */
struct fs_before fs_publish_checksum(const struct fs_writing *w);
/* Encodes the file's new attribute record in publication.attrs. Returns false
 * if the key is to keep its record. */
bool fs_publish_build_record(struct fs_writing *w);
/* Whether the store can build the value without the bytes that the buffer
 * lacks. If not, the transaction only fetches them. */
bool fs_store_knows_rest(const struct fs_writing *w);
/* Builds the transaction in publication.request, and sets publication.transfer.
 * ST_DENIED: the writer's roles forbid it. */
enum status fs_publish_build_txn(struct fs_writing *w, bool set_attrs,
                                 enum fs_fence_state fence) MUST_USE;

/* --- publish_edit.c --- */

/* Makes *ret an edit. Returns false if that would exceed the store's limits. */
bool fs_publish_as_edit(struct fs_writing *w, struct kv_put *ret);

/* --- publish_result.c --- */

/* The handles show the stored file, which has the buffer's contents. */
void fs_result_show(struct fs_writing *w, const struct kv_item *item);
/* Likewise after a commit, whose inotify events it also queues. */
void fs_result_committed(struct fs_writing *w, const struct kv_item *item);
/* A later replacement has overwritten the buffer. */
void fs_result_overwritten(struct fs_writing *w);
/* The file already has the buffer's value, as after a lost response. */
void fs_result_found(struct fs_writing *w);
/* The file has no key any more, so its inode takes the value and attributes. */
void fs_result_keep_in_inode(struct fs_writing *w);

#endif
