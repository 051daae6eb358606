/* The handlers' changes to local names (fs/core/local.h). Most need no request:
 * the inode table has all that they depend on. */
#ifndef FS_OPS_LOCAL_NAMES_H
#define FS_OPS_LOCAL_NAMES_H

#include "fs/core/local.h"

/* Checks the caller's roles, since the store sees no local change. False: they
 * forbid it to write the key, and the call has ended. */
bool fs_local_may_change(struct fs_call *c, struct bytes key) MUST_USE;
/* Creates c->target. NULL: the call has ended. */
struct fs_node *fs_local_create(struct fs_call *c, bool directory,
                                struct bytes value, struct fs_record *record);
/* Whether the inode's record stays on this mount. `item`: its key, or NULL. */
static inline bool fs_local_keeps_record(const struct fs *fs,
                                         const struct fs_node *n,
                                         const struct kv_item *item)
{
    return n->local != NULL || (fs->options.plain_keys && item == NULL);
}
/* Gives a local file or any directory the record. False: the call has ended. */
bool fs_local_set_record(struct fs_call *c, struct fs_node *n,
                         const struct fs_record *record) MUST_USE;

/* Renames c->target if it is a local file, or a key that gets a temporary name.
 * False: it is neither. `again` begins the rename once more. */
bool fs_local_renames(struct fs_call *c, fs_step *again);

/* --- delayed_rename.c --- */

void fs_delayed_renames_init(struct fs *fs);
/* The mount closes: no further rename is committed. */
void fs_delayed_renames_end(struct fs *fs);
void fs_delayed_renames_fini(struct fs *fs);
bool fs_delayed_renames_are_idle(const struct fs *fs);
/* Held keys would keep a directory from being empty in the store. True: there
 * are some, and `next` is called when one of their renames is committed. */
bool fs_waits_for_holds(struct fs_call *c, struct bytes directory,
                        fs_step *next);

/* What a request needs to put a local file's contents under a key. */
struct fs_local_copy {
    struct fs_node *node; /* held; calls that change it wait until the end */
    struct payload *value;
    struct buf attrs;
};
struct kv_op fs_local_copy_begin(struct fs_local_copy *copy, struct fs_node *n,
                                 struct bytes key, int64_t lease);
/* `stored`: the put has succeeded. Does nothing if no copy has begun. */
void fs_local_copy_end(struct fs *fs, struct fs_local_copy *copy, bool stored);

#endif
