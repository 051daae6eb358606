/* The attribute record of a key (kv_item.attrs): what a filesystem keeps beside
 * a value.  It is replicated with the key, moves with it, and is kept by a put
 * of the API.
 *
 *   format 1:  u8 1, then fields, each: varint tag, varint size, bytes
 *
 * A field that this version does not know is kept as it is.  Pure.
 */
#ifndef FS_CORE_ATTR_RECORD_H
#define FS_CORE_ATTR_RECORD_H

#include <stdbool.h>

#include "lib/base/buf.h"

/* What it may say; for the rest the mount's defaults hold. */
enum fs_given {
    FS_GIVEN_MODE = 1,
    FS_GIVEN_UID = 2,
    FS_GIVEN_GID = 4,
    FS_GIVEN_TIMES = 8,
    FS_GIVEN_WRITTEN = 16 /* with TIMES: a clock gave them, not a program */
};

/* The inotify events of the call that wrote a record, where its revision does
 * not imply them. */
enum fs_raises {
    FS_RAISES_ATTRIB = 1,
    FS_RAISES_MODIFY = 2, /* it set mtime alone */
    FS_RAISES_ACCESS = 4, /* it set atime alone */
    FS_RAISES_CLOSE_WRITE = 8,
    FS_RAISES_NOTHING = 16, /* but CREATE, of a new file */
    FS_RAISES_ALL = 31
};

struct fs_record {
    uint64_t number; /* st_ino, chosen by the mount that made the file; 0:
                        none, then it follows from the store's identity */
    uint32_t given;  /* of enum fs_given */
    uint32_t mode;   /* permissions, setuid, setgid, sticky: 07777 */
    uint32_t uid, gid;
    uint32_t kind;     /* as directories have it, DT_LNK; 0: an ordinary file */
    uint32_t kind_sum; /* of the value with which it is that kind, as below */
    uint32_t device;   /* st_rdev of DT_CHR and DT_BLK */
    int64_t mtime_ns, atime_ns; /* Unix; as they were set */
    uint32_t sum; /* of the value to which the times belong: kv_item's.  They
                     end with it, whoever changes it */
    int64_t changed_ns;  /* ctime; 0: not known */
    uint32_t raises;     /* of enum fs_raises */
    int64_t version;     /* of the key, to which those two belong: writers that
                            do not know them keep them; 0: any */
    struct bytes xattrs; /* a set of fs/core/xattr_codec.h; borrowed */
    struct bytes others; /* unknown fields, as they were read; borrowed */
};

/* Empty bytes are an empty record.  False: it is none of ours, or damaged; then
 * *ret is empty too. */
bool fs_record_read(struct bytes from, struct fs_record *ret);
/* What is given in `more` takes the place of what is there. */
void fs_record_give(struct fs_record *r, const struct fs_record *more);
/* Appends the record; nothing when it is empty. */
void fs_record_write(const struct fs_record *r, struct buf *to);

#endif
