/* Attributes, asked of the store. */
#ifndef FS_OPS_GETATTR_H
#define FS_OPS_GETATTR_H

#include "fs/core/call.h"

struct fs_writing;

/* Ends the call with the attributes of c->node. */
void fs_getattr_ask(struct fs_call *c);
/* The same, or what the asker has written to the file itself. */
void fs_getattr_again(struct fs_call *c);
/* What that was, and `known` of it; NULL: nothing. */
const struct fs_node *fs_last_looked_up(struct fs *fs, uint32_t thread,
                                        bool *ret_known);
/* Whether it is about that: a call by path.  It counts once. */
bool fs_is_by_path(struct fs *fs, uint32_t thread, const struct fs_node *n);
/* Whether a thread that asks about the file does so through a descriptor, as
 * far as is known: by name it would have looked it up just now. */
bool fs_asks_by_descriptor(const struct fs *fs, uint32_t thread);
/* What a view shows, and a writing. */
void fs_attr_of_handle(const struct fs_handle *h, struct stat *ret);
void fs_attr_of_writing(const struct fs_writing *w, struct stat *ret);

#endif
