/* Creates, changes and renames local names (fs/core/local.h) for the FUSE
 * handlers. Most of these changes need no store request, because they depend
 * only on the inode table. */
#ifndef FS_OPS_LOCAL_NAMES_H
#define FS_OPS_LOCAL_NAMES_H

#include "fs/core/local.h"

/* Checks that the caller's roles allow writing the key, because a local change
 * never reaches the store's own check. Returns false if it has replied with
 * EACCES. */
bool fs_local_may_change(struct fs_call *c, struct bytes key) MUST_USE;
/* Creates c->target as a local file or directory. Returns NULL if it has
 * replied with an error. */
struct fs_node *fs_local_create(struct fs_call *c, bool directory,
                                struct bytes value, struct fs_record *record);
/* Whether the inode's attribute record is kept on this mount instead of in the
 * store. `item` is the inode's key, or NULL if it has none. */
static inline bool fs_local_keeps_record(const struct fs *fs,
                                         const struct fs_node *n,
                                         const struct kv_item *item)
{
    return n->local != NULL || (fs->options.plain_keys && item == NULL);
}
/* Sets the attribute record of a local file, or of any directory, on this mount
 * only. Returns false if it has replied with an error. */
bool fs_local_set_record(struct fs_call *c, struct fs_node *n,
                         const struct fs_record *record) MUST_USE;

/* Handles the rename if c->target is a local file, or a key that gets a
 * temporary name. Otherwise returns false. `again` is called if the rename must
 * be restarted. */
bool fs_local_renames(struct fs_call *c, fs_step *again);

/* --- delayed_rename.c --- */

void fs_delayed_renames_init(struct fs *fs);
/* Stops committing delayed renames. Called when the mount closes. */
void fs_delayed_renames_end(struct fs *fs);
void fs_delayed_renames_fini(struct fs *fs);
bool fs_delayed_renames_are_idle(const struct fs *fs);
/* Makes the call wait for the delayed renames below the directory. Until they
 * are committed, the store still has their old keys, so the directory is not
 * empty there. Returns false if there are no such renames. Otherwise `next` is
 * called when one of them is committed. An exchange waits for the renames of
 * its two names instead. */
bool fs_waits_for_holds(struct fs_call *c, struct bytes directory,
                        fs_step *next);

/* What a request needs to put a local file's contents under a key. */
struct fs_local_copy {
    /* A counted reference. Calls that change the file wait for
     * fs_local_copy_end(). */
    struct fs_node *node;
    struct payload *value;
    struct buf attrs;
};
struct kv_op fs_local_copy_begin(struct fs_local_copy *copy, struct fs_node *n,
                                 struct bytes key, int64_t lease);
/* Ends the copy; `stored` means that the put has succeeded. Does nothing if no
 * copy has begun. */
void fs_local_copy_end(struct fs *fs, struct fs_local_copy *copy, bool stored);

#endif
