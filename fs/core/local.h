/* Names that only this mount has, with keys=plain.
 *
 * A local inode stays in the table although the kernel forgets it. A local file
 * has a temporary name (fs/core/temp_names.h), keeps its value here, and hides
 * a key of the same name. A local directory keeps its attributes here, instead
 * of in a marker. It is EMPTY while it holds no key, like every directory that
 * has only local names in it.
 *
 * Renaming a key to a temporary name makes its inode local, and leaves a hold
 * on the key. The hold hides the key on this mount, because an editor that has
 * made its backup is about to write the name again. If the editor does not, the
 * rename is committed after all (fs/ops/delayed_rename.c).
 */
#ifndef FS_CORE_LOCAL_H
#define FS_CORE_LOCAL_H

#include "fs/core/call.h"
#include "fs/core/inode.h"
#include "lib/base/payload.h"

/* The revisions of local inodes begin here; no store gets that far. */
#define FS_LOCAL_REVISION_MIN (INT64_C(1) << 62)
/* Fewer than FS_LISTING_PAGE, so that holds never empty a page. */
#define FS_HOLDS_MAX 256

/* The part of an inode that the store would otherwise keep. */
struct fs_local {
    struct omap_node by_key;
    struct fs_journal_entry journal;
    struct fs_node *node; /* held */
    struct kv_item item;  /* borrows from the inode and from the next two */
    struct payload *value;
    struct buf attrs;
    uint64_t cost;   /* counted against temp_max */
    uint32_t copies; /* puts of it in flight; no change may overtake them */
};

/* A key whose rename to a temporary name is not committed yet. */
struct fs_hold {
    struct list link;
    struct buf key;
    struct buf author;           /* of the rename; empty after a reload */
    int64_t mod_revision, lease; /* of the key */
    uint64_t backup;             /* the `ino` of the local file */
    int64_t due_ns;
};

/* The local file or, if the key is a marker, directory; NULL: none. */
struct fs_node *fs_local_find(const struct fs *fs, struct bytes key);
/* Iterates over the local inodes whose keys begin with the prefix, in order:
 * from NULL until NULL. */
struct fs_node *fs_local_next(const struct fs *fs, struct bytes prefix,
                              const struct fs_node *after);
/* Whether the directory is local, or holds a local name at any depth. */
static inline bool fs_local_needs(const struct fs *fs, struct bytes directory)
{
    return fs_local_next(fs, directory, NULL) != NULL;
}
/* Whether the directory holds a local name at any depth. */
bool fs_local_any_below(const struct fs *fs, struct bytes directory);
/* kv_peek() of a file's key, as this mount shows it. */
bool fs_key_peek(const struct fs *fs, struct bytes key, struct kv_item *ret);
/* Whether a directory has the key's name, in the store or on this mount. */
bool fs_key_is_directory(const struct fs *fs, struct bytes key);
/* Whether a new file with this key and size is to be local. */
bool fs_local_takes(const struct fs *fs, struct bytes key, uint64_t size);
/* Whether temp_max allows the key a value and attributes of this total size. */
bool fs_local_fits(const struct fs *fs, struct bytes key, uint64_t size);

/* Makes the inode local if it is not, and gives it these contents, which must
 * fit. Takes over the reference to `value`. */
void fs_local_put(struct fs *fs, struct fs_node *n, struct payload *value,
                  struct bytes attrs);
/* Like fs_local_put(), but takes the revisions and times from the item. */
void fs_local_restore(struct fs *fs, struct fs_node *n, struct payload *value,
                      const struct kv_item *item);
/* The inode is no longer local. The caller holds it, and ends it or gives it a
 * key. */
void fs_local_release(struct fs *fs, struct fs_node *n);
/* For the inode table: the inode is about to lose its name, or has got one. */
void fs_local_unindex(struct fs *fs, struct fs_node *n);
void fs_local_index(struct fs *fs, struct fs_node *n);
void fs_locals_fini(struct fs *fs);
/* Notes a private mode that the store's history lacks: fs_past_is_closed(). */
void fs_note_lost_mode(struct fs *fs, const struct kv_item *item);

/* The journal's record of the holds is outdated. */
static inline void fs_holds_touch(struct fs *fs)
{
    fs_journal_touch(fs, FS_JOURNAL_HOLDS, &fs->local.journal);
}

struct fs_hold *fs_hold_find(const struct fs *fs, struct bytes key);
/* Adds a hold, which the caller fills in. */
struct fs_hold *fs_hold_add(struct fs *fs);
void fs_hold_remove(struct fs *fs, struct fs_hold *h);
/* Sets the time at which the rename is committed. */
void fs_hold_schedule(struct fs *fs, struct fs_hold *h, int64_t due_ns);
/* The directory has moved, or with `swaps` changed places with the other. */
void fs_holds_move(struct fs *fs, struct bytes from, struct bytes to,
                   bool swaps);

/* Whether a local file or a hold hides the store's key. */
bool fs_local_hides(const struct fs *fs, struct bytes key);
/* Makes the result of a range of one key show what this mount has there. */
void fs_local_override(const struct fs *fs, struct bytes key,
                       struct kv_range_result *result);
/* Whether this mount shows a key, given the store's result for it. */
static inline bool fs_key_is_shown(const struct fs *fs, struct bytes key,
                                   struct kv_range_result stored)
{
    fs_local_override(fs, key, &stored);
    return stored.items_count > 0;
}
/* Turns a compare of the tree as this mount shows it into one for the store. */
void fs_local_translate(const struct fs *fs, struct kv_compare *c);
/* Like fs_local_translate(), but ignores local files. */
void fs_hold_translate(const struct fs *fs, struct kv_compare *c);

#endif
