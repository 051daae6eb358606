/* Names that only this mount has, with keys=plain.
 *
 * A local inode stays in the inode table even after the kernel forgets it. A
 * local file has a temporary name (fs/core/temp_names.h), keeps its value here,
 * and hides a key of the same name. A local directory keeps its attributes
 * here, instead of in a marker. Its state is FS_NODE_EMPTY while it contains no
 * key, as for every directory that contains only local names.
 *
 * Renaming a key to a temporary name makes its inode local, and leaves a hold
 * on the key. The hold hides the key on this mount, because an editor that has
 * made its backup is about to write the name again. If the editor does not, the
 * rename is committed after all (fs/ops/delayed_rename.c). */
#ifndef FS_CORE_LOCAL_H
#define FS_CORE_LOCAL_H

#include "fs/core/call.h"
#include "fs/core/inode.h"
#include "lib/base/payload.h"

/* The revisions of local inodes begin here, far above any revision of a
 * store. */
#define FS_LOCAL_REVISION_MIN (INT64_C(1) << 62)
/* The most delayed renames at one time. Each hides a key, so the limit is below
 * FS_LISTING_PAGE: they can never hide a whole page of a listing. */
#define FS_HOLDS_MAX 256

/* The value and metadata of an inode that exists only on this mount. */
struct fs_local {
    struct omap_node by_key;
    struct fs_journal_entry journal;
    struct fs_node *node; /* a counted reference */
    /* Points into the inode and into the next two fields, and owns no
     * memory. */
    struct kv_item item;
    struct payload *value;
    struct buf attrs;
    /* The bytes that count against the mount option temp_max. */
    uint64_t cost;
    /* The number of puts of this file in flight. Changes to the file must wait
     * for them. */
    uint32_t copies;
};

/* A key whose rename to a temporary name is not committed yet. */
struct fs_hold {
    struct list link;
    struct buf key;
    struct buf author;           /* who renamed the key; empty after a reload */
    int64_t mod_revision, lease; /* as they were at the rename */
    uint64_t backup;             /* the `ino` of the local file */
    int64_t due_ns;
};

/* Returns the local file with this key, or the local directory if the key is a
 * marker. Returns NULL if there is none. */
struct fs_node *fs_local_find(const struct fs *fs, struct bytes key);
/* Iterates in key order over the local inodes whose keys begin with the prefix.
 * Pass NULL as `after` to get the first; returns NULL after the last. */
struct fs_node *fs_local_next(const struct fs *fs, struct bytes prefix,
                              const struct fs_node *after);
/* Whether the directory is local, or holds a local name at any depth. */
static inline bool fs_local_needs(const struct fs *fs, struct bytes directory)
{
    return fs_local_next(fs, directory, NULL) != NULL;
}
/* Whether the directory holds a local name at any depth. */
bool fs_local_any_below(const struct fs *fs, struct bytes directory);
/* Like kv_peek() for a file's key, but takes local files and delayed renames
 * into account. */
bool fs_key_peek(const struct fs *fs, struct bytes key, struct kv_item *ret);
/* Whether a directory with the same name as the key exists, in the store or on
 * this mount. */
bool fs_key_is_directory(const struct fs *fs, struct bytes key);
/* Whether a new file with this key and size stays on this mount, instead of
 * being written to the store. */
bool fs_local_takes(const struct fs *fs, struct bytes key, uint64_t size);
/* Whether a local file with this key stays within the option temp_max, if its
 * value and attributes take `size` bytes. */
bool fs_local_fits(const struct fs *fs, struct bytes key, uint64_t size);

/* Sets the inode's value and attributes on this mount only, which makes the
 * inode local. They must pass fs_local_fits(). Takes over the reference to
 * `value`. */
void fs_local_put(struct fs *fs, struct fs_node *n, struct payload *value,
                  struct bytes attrs);
/* Like fs_local_put(), but takes the revisions and times from the item. */
void fs_local_restore(struct fs *fs, struct fs_node *n, struct payload *value,
                      const struct kv_item *item);
/* Frees the state of an inode that existed only on this mount. The caller must
 * hold a reference to the inode, and must then either mark it as removed or
 * give it a key in the store. */
void fs_local_release(struct fs *fs, struct fs_node *n);
/* The inode table calls fs_local_unindex() before an inode loses its name, and
 * fs_local_index() after it gets one. */
void fs_local_unindex(struct fs *fs, struct fs_node *n);
void fs_local_index(struct fs *fs, struct fs_node *n);
void fs_locals_fini(struct fs *fs);
/* Sets fs->lost_modes if the item has a mode that denies some users read or
 * search access, because the store's history will not record that mode. See
 * fs_past_is_closed(). */
void fs_note_lost_mode(struct fs *fs, const struct kv_item *item);

/* Marks the journal's record of the delayed renames as outdated. */
static inline void fs_holds_touch(struct fs *fs)
{
    fs_journal_touch(fs, FS_JOURNAL_HOLDS, &fs->local.journal);
}

struct fs_hold *fs_hold_find(const struct fs *fs, struct bytes key);
/* Adds an empty entry for a delayed rename, which the caller fills in. */
struct fs_hold *fs_hold_add(struct fs *fs);
void fs_hold_remove(struct fs *fs, struct fs_hold *h);
/* Sets the time at which the delayed rename is committed. */
void fs_hold_schedule(struct fs *fs, struct fs_hold *h, int64_t due_ns);
/* Updates the keys of delayed renames after the directory `from` was renamed to
 * `to` or, with `swaps`, exchanged with it. */
void fs_holds_move(struct fs *fs, struct bytes from, struct bytes to,
                   bool swaps);

/* Whether a local file or a delayed rename hides the store's key. */
bool fs_local_hides(const struct fs *fs, struct bytes key);
/* Corrects the store's result for one key: a local file replaces the key, and a
 * delayed rename hides it. */
void fs_local_override(const struct fs *fs, struct bytes key,
                       struct kv_range_result *result);
/* Whether this mount shows a key, given the store's result for it. */
static inline bool fs_key_is_shown(const struct fs *fs, struct bytes key,
                                   struct kv_range_result stored)
{
    fs_local_override(fs, key, &stored);
    return stored.items_count > 0;
}
/* Rewrites a compare so that the store gives the result that is right for this
 * mount, where a local file or a delayed rename may hide the key. */
void fs_local_translate(const struct fs *fs, struct kv_compare *c);
/* Like fs_local_translate(), but ignores local files. */
void fs_hold_translate(const struct fs *fs, struct kv_compare *c);

#endif
