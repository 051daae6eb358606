/* Names in directories, and what the store has under them. */
#ifndef FS_CORE_TARGET_H
#define FS_CORE_TARGET_H

#include "fs/core/call.h"
#include "fs/core/links.h"

/* 0, or the errno: ESTALE (no such directory), ENOTDIR, ENAMETOOLONG, EINVAL
 * (not a name that any key has: ENOENT to those who only look). */
int fs_target_resolve(struct fs_call *c, struct fs_target *t, fuse_ino_t parent,
                      const char *name);
/* The same in what begins so, whoever it is; no node is held. */
int fs_target_resolve_in(const struct fs *fs, struct fs_target *t,
                         struct bytes directory, const char *name);
/* Whether the name still stands for the same key: its directory may have been
 * renamed since. */
bool fs_target_is_current(const struct fs *fs, const struct fs_target *t);
/* The errno for a name that t->parent lacks, if the path by which the thread
 * may have come leads to another directory by now. ESTALE makes the kernel walk
 * the path again. A thread that comes back holds this very directory, and gets
 * ENOENT. */
int fs_target_walk_again(const struct fs_call *c, const struct fs_target *t);
/* For the change that follows a look-up: the errno if t->parent is gone, or 0.
 */
int fs_target_gone_errno(const struct fs_call *c, const struct fs_target *t);
/* The file of this name in the inode table, with that name selected
 * (fs/core/links.h); NULL: unknown. */
static inline struct fs_node *fs_target_file(struct fs *fs,
                                             const struct fs_target *t)
{
    return fs_links_select(fs, fs_node_find(fs, false, buf_bytes(&t->key)));
}
/* Whether that file was created here and is not published yet. */
bool fs_target_is_pending(struct fs *fs, const struct fs_target *t);
void fs_target_clear(struct fs *fs, struct fs_target *t);
void fs_target_fini(struct fs_target *t);

struct kv_keys fs_target_key(const struct fs_target *t);   /* not DIRECTORY */
struct kv_keys fs_target_below(const struct fs_target *t); /* not VALUE */

/* A key that ends in '/' is a directory's marker, and a file only with a
 * value. */
bool fs_key_is_marker(struct bytes key);
bool fs_item_is_file(const struct kv_item *item);

/* The key, without its value; and the group of an ordinary directory. */
struct kv_op fs_op_key(struct kv_keys keys);
struct kv_op fs_op_group(struct bytes below, struct bytes end);
/* The first keys of a range, without their values. */
struct kv_op fs_op_keys(struct kv_keys keys, int64_t limit);

/* Fills in the operations that find out what is there; returns how many. */
size_t fs_target_look(const struct fs_target *t, struct kv_op *ops);
struct fs_found {
    const struct kv_item *file;      /* NULL: none */
    const struct kv_item *directory; /* its group; it wins the name */
};
struct fs_found fs_target_found(const struct fs_target *t,
                                const struct kv_op_result *results);

/* Like fs_target_found(), but includes this mount's local names. */
struct fs_found fs_call_found(const struct fs_call *c,
                              const struct fs_target *t,
                              const struct kv_op_result *results);

/* --- building a call's request --- */

/* Copies the node's key, which a rename may change, to c->target.key. */
struct kv_keys fs_call_key(struct fs_call *c, const struct fs_node *n);
/* Begins a range of that key. */
struct kv_range_spec *fs_call_read(struct fs_call *c, const struct fs_node *n);
/* Begins a range for what stat shows of c->node. */
void fs_call_stat(struct fs_call *c);
/* The first item of a range's response; NULL: there is none. */
static inline const struct kv_item *fs_first(const struct kv_range_result *r)
{
    return r->items_count > 0 ? &r->items[0] : NULL;
}

/* These add to the transaction that fs_call_txn() has begun. */
void fs_call_if(struct fs_call *c, struct kv_keys keys,
                enum kv_compare_target target, enum kv_compare_result result,
                int64_t number);
void fs_call_if_absent(struct fs_call *c, struct kv_keys keys);
void fs_call_if_no_directory(struct fs_call *c, const struct fs_target *t);
/* The name is a file's, and no directory hides it. */
void fs_call_if_file(struct fs_call *c, const struct fs_target *t);
void fs_call_then(struct fs_call *c, struct kv_op op);
void fs_call_else(struct fs_call *c, struct kv_op op);
void fs_call_else_look(struct fs_call *c, const struct fs_target *t);
/* Puts a new key with this record, which is encoded into c->data. */
void fs_call_then_create(struct fs_call *c, struct bytes key,
                         struct bytes value, const struct fs_record *record);

/* Begins a transaction that gives c->target.key the record, if the key still
 * has this revision; 0: it is created, without a value. */
void fs_call_set_record(struct fs_call *c, int64_t revision,
                        const struct fs_record *record);

#endif
