/* Extended attributes as bytes: a set of them, as the record beside a key has
 * it (fs/core/attr_record.h), or changes to be made to one.
 *
 *   each: sized name; varint, 0: removed, else the value's size and 1; value
 *
 * Pure. */
#ifndef FS_CORE_XATTR_CODEC_H
#define FS_CORE_XATTR_CODEC_H

#include <stdbool.h>

#include "lib/base/codec.h"

/* Bytes of a file's names, with NULs, and values. */
#define FS_XATTRS_MAX 65536

struct fs_xattr {
    struct bytes name, value; /* borrowed */
    bool removed;             /* only among changes */
};

/* The next one; false: there is none, or what comes is damaged. */
bool fs_xattrs_next(struct reader *r, struct fs_xattr *ret);
bool fs_xattrs_find(struct bytes set, struct bytes name, struct fs_xattr *ret);
/* Appends all names, each ended by a NUL. */
void fs_xattrs_names(struct bytes set, struct buf *to);
void fs_xattrs_add(const struct fs_xattr *x, struct buf *to);
/* Appends what the set, or the changes, become by later changes. */
void fs_xattrs_change(struct bytes set, struct bytes changes, struct buf *to);
void fs_xattrs_change_more(struct bytes before, struct bytes changes,
                           struct buf *to);
/* What of FS_XATTRS_MAX it takes. */
size_t fs_xattrs_size(struct bytes set);

#endif
