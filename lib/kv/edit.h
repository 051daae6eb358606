/* Edits: changes that the store applies to a file's current value and
 * attributes, so that concurrent writers need no retry (kv_put.edit).
 *
 * These functions decide what log entries do. A change of their results needs a
 * new data format. */
#ifndef LIB_KV_EDIT_H
#define LIB_KV_EDIT_H

#include "lib/base/must.h"
#include "lib/kv/attr_record.h"
#include "lib/kv/patch.h"
#include "lib/kv/types.h"

/* The outcome of an edit that does not suit the file as it is now. Nothing has
 * changed, and the caller can compare and put instead. */
#define KV_EDIT_REFUSED ST_NOT_FOUND

/* These bound the work that a small request can cause. */
#define KV_EDIT_SPANS_MAX  (KV_PATCH_RANGES_MAX - 1)
#define KV_EDIT_ZEROS_MAX  ((uint64_t)64 << 10) /* bytes of new holes */
#define KV_EDIT_XATTRS_MAX 16

enum kv_edit_flags {
    KV_EDIT_TRUNCATES = 1,
    KV_EDIT_CLEARS_SETID = 2,
    KV_EDIT_KEEPS_MTIME = 4, /* although the change has times */
    KV_EDIT_KEEPS_ATIME = 8,
    KV_EDIT_NEW_XATTRS = 16, /* the file has none of the changed names */
    KV_EDIT_OLD_XATTRS = 32, /* the file has all of them */
    KV_EDIT_FLAGS = 63
};

struct kv_edit {
    uint32_t flags;

    /* The file must be a regular one with this kv_item.ino, and agree with
     * `expected` in its number and in the attributes that `checked` selects:
     * FS_GIVEN_MODE, FS_GIVEN_UID and FS_GIVEN_GID. */
    uint64_t ino;
    uint32_t checked;
    struct fs_record expected;

    /* The attributes to set. Its `xattrs` is a list of changes. */
    struct fs_record change;

    /* Unless the put has ignore_value: the value is cut to `kept` bytes if the
     * edit truncates, and extended with zeros to `size_min`. The put's bytes
     * then overwrite the spans, and those that remain are appended. A span is
     * two varints: the distance from the previous span's end, and a size. */
    uint64_t kept, size_min;
    struct bytes spans;
    uint64_t size_max; /* a longer result is ST_TOO_LARGE */
};

void kv_edit_write(const struct kv_edit *e, struct buf *to);
/* Returns false if the edit is malformed or exceeds a limit. *ret borrows. */
bool kv_edit_read(struct bytes from, struct kv_edit *ret);

/* Returns the put that has an edit, or NULL. It must be the first operation for
 * success of a transaction whose first compare reads its key. That transaction
 * may be nested as the only operation, for failure, of others. */
const struct kv_put *kv_txn_edit(const struct kv_txn_spec *txn);

/* Fills the empty patch with the edit of a value of `old_size` bytes. `fresh`
 * has the put's bytes. If only their size is given, with NULL as their address,
 * then ret->fresh stays empty, and the edit must make no hole.
 *   KV_EDIT_REFUSED, ST_TOO_LARGE, ST_INVALID (the spans exceed the bytes) */
enum status kv_edit_patch(const struct kv_edit *e, uint64_t old_size,
                          struct bytes fresh, struct kv_patch *ret) MUST_USE;

/* Appends the attribute record of the item's next version, whose value has the
 * checksum `sum`. Returns false if the edit is refused. */
bool kv_edit_attrs(const struct kv_edit *e, const struct kv_item *item,
                   uint32_t sum, struct buf *to);

#endif
