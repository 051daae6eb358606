/* The attribute record of a key (kv_item.attrs), which holds a file's metadata.
 * It is replicated with the key, moves with it, and survives a put through the
 * API.
 *
 *   format 1:  u8 1, then fields, each: varint tag, varint size, bytes
 *
 * Unknown fields are preserved. This module does no I/O. The store uses it to
 * apply edits (edit.h), so a change of its results needs a new data format. */
#ifndef LIB_KV_ATTR_RECORD_H
#define LIB_KV_ATTR_RECORD_H

#include <sys/stat.h>

#include "lib/base/buf.h"
#include "lib/kv/types.h"

/* The attributes that a record sets. The others have the mount's defaults. */
enum fs_given {
    FS_GIVEN_MODE = 1,
    FS_GIVEN_UID = 2,
    FS_GIVEN_GID = 4,
    FS_GIVEN_TIMES = 8,
    FS_GIVEN_WRITTEN = 16 /* the times were set by a write, not by utimes() */
};

/* The inotify events to raise for the system call that wrote an attribute
 * record. They are stored because the revision alone does not imply them. */
enum fs_raises {
    FS_RAISES_ATTRIB = 1,
    FS_RAISES_MODIFY = 2, /* the call set only mtime */
    FS_RAISES_ACCESS = 4, /* the call set only atime */
    FS_RAISES_CLOSE_WRITE = 8,
    /* Raise only the events that the other flags select, plus CREATE for a new
     * file. Without this flag, a new value also raises MODIFY and
     * CLOSE_WRITE. */
    FS_RAISES_NOTHING = 16,
    FS_RAISES_ALL = 31,

    FS_RAISES_ONLY_CLOSE = FS_RAISES_NOTHING | FS_RAISES_CLOSE_WRITE
};

/* Returns the inotify events to raise for a write with these FS_RAISES_...
 * flags. */
static inline uint32_t fs_write_events(uint32_t raises)
{
    return (raises & FS_RAISES_NOTHING) != 0
               ? raises & ~(uint32_t)FS_RAISES_NOTHING
               : (raises & FS_RAISES_ATTRIB) | FS_RAISES_MODIFY |
                     FS_RAISES_CLOSE_WRITE;
}

struct fs_record {
    /* The st_ino that the creating mount chose. If it is 0, st_ino is derived
     * from the key's identity in the store. */
    uint64_t number;
    uint32_t given; /* bits of enum fs_given */
    uint32_t mode;  /* permissions, setuid, setgid, sticky: 07777 */
    uint32_t uid, gid;
    uint32_t kind;     /* the file type, such as DT_LNK; 0: a regular file */
    uint32_t kind_sum; /* checksum of the value for which `kind` is valid */
    uint32_t device;   /* st_rdev of DT_CHR and DT_BLK */
    int64_t mtime_ns, atime_ns; /* Unix time */
    uint32_t sum; /* checksum of the value for which the times are valid, so
                     that any change of the value voids them */
    int64_t changed_ns; /* ctime; 0: not known */
    uint32_t raises;    /* bits of enum fs_raises */
    /* `changed_ns` and `raises` are valid only while the key has this version;
     * 0 means any version. The check is needed because older releases copy both
     * fields unchanged into the key's next version. */
    int64_t version;
    struct bytes xattrs; /* encoded as in xattr_codec.h; borrowed */
    struct bytes others; /* unknown fields, as they were read; borrowed */
};

/* Empty input is an empty record. Returns false, with *ret empty, if the record
 * is damaged or has an unknown format. */
bool fs_record_read(struct bytes from, struct fs_record *ret);
/* Overwrites the attributes in `r` with those that `more` sets. */
void fs_record_give(struct fs_record *r, const struct fs_record *more);
/* Appends the encoded record to `to`. An empty record takes no bytes. */
void fs_record_write(const struct fs_record *r, struct buf *to);

/* A program's bits that end when somebody changes it, or its owner does. */
static inline uint32_t fs_mode_unprivileged(uint32_t mode)
{
    return mode & ~(uint32_t)(S_ISUID | ((mode & S_IXGRP) != 0 ? S_ISGID : 0));
}

/* Returns the value that fs_record.sum must have for the times to be valid. */
uint32_t fs_times_sum(const struct kv_item *item);
/* Clears the fields of `r`, the item's attribute record, that belong to an
 * earlier version of the key. Sets r->changed_ns to the ctime, or to 0 if the
 * ctime is item->mtime_ns. */
void fs_times_resolve(const struct kv_item *item, struct fs_record *r);
/* Returns the inotify events (enum fs_raises) of the system call that wrote
 * this version of the key, or 0 if they are unknown. */
uint32_t fs_raises_of(const struct kv_item *item);
/* Gives `r` a later mtime if another write, which left the file with these
 * times, was committed while the write `pending` was unpublished. */
void fs_times_follow(struct fs_record *r, const struct fs_record *pending,
                     int64_t mtime_ns, int64_t ctime_ns);

#endif
