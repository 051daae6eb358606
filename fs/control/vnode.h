/* Virtual inodes: everything below .keelfs, and the files open there.
 *
 * They stand outside the inode table, in ranges of node numbers that it gives
 * to nobody (fs/core/inode.h).  What exists once has a fixed number.  The rest
 * gets one when it is looked up, until the kernel forgets it.  The kernel keeps
 * the numbers across a reload, so the ranges are the same in every release.
 */
#ifndef FS_CONTROL_VNODE_H
#define FS_CONTROL_VNODE_H

#include "fs/control/control.h"
#include "fs/core/attr.h"
#include "fs/core/call.h"

enum fs_vkind {
    /* control.c; numbered from FS_CONTROL_ID_FIRST in this order. */
    FS_V_CONTROL,
    FS_V_STATUS,   /* "name: value", a line each */
    FS_V_LEADER,   /* its name; its id in hex; or "none" */
    FS_V_MEMBERS,  /* "id name [leader] [self] [learner]", a line each */
    FS_V_REVISION, /* of the state on this member */
    FS_V_HEALTH,   /* "ok", or what is wrong, a line each */
    FS_V_LOCKS,    /* who has and who waits for locks, a line each */
    FS_V_METRICS,  /* as /metrics */
    FS_V_TXN,      /* fs/control/txn.h */
    /* lease_dir.c; the first two are numbered from FS_LEASES_ID_FIRST. */
    FS_V_LEASES,
    FS_V_GRANT,
    FS_V_LEASE, /* its three files have the next numbers, and its count */
    FS_V_TTL,
    FS_V_GRANTED_TTL,
    FS_V_KEYS,
    /* history.h.  The low four bits go into st_ino and the handover state:
     * 1 of log/, 2 at/ itself, 4 a directory, 8 %all. */
    FS_V_PAST_FILE = 16,
    FS_V_LOG_FILE = 16 | 1,
    FS_V_AT = 16 | 2,
    FS_V_PAST_DIRECTORY = 16 | 4,
    FS_V_LOG_DIRECTORY = 16 | 4 | 1,
    FS_V_LOG_ALL = 16 | 8 | 1,
    FS_VKINDS
};

struct fs_vnode {
    enum fs_vkind kind;
    int64_t number;   /* a lease; the revision of at/; where log/ begins */
    struct bytes key; /* of a directory: the beginning of all that is in it */
    struct stat attr; /* st_mode 0: those of its kind */
    fuse_ino_t id;    /* given by the table */
};

/* Each replies to the request, but `may` and `size`.  Where one is NULL, the
 * request is refused or has a default (control_ops.c). */
struct fs_vnode_ops {
    /* As access(2): 0, or the errno.  Required, as are the next two. */
    int (*may)(fuse_req_t req, const struct fs_vnode *v, int mask);
    void (*lookup)(fuse_req_t req, const struct fs_vnode *v, const char *name);
    void (*open)(fuse_req_t req, const struct fs_vnode *v,
                 struct fuse_file_info *file);
    void (*opendir)(fuse_req_t req, const struct fs_vnode *v,
                    struct fuse_file_info *file);
    void (*readdir)(fuse_req_t req, size_t size, off_t offset,
                    const struct fuse_file_info *file, bool plus);
    uint64_t (*size)(fuse_req_t req, const struct fs_vnode *v,
                     const struct fuse_file_info *file);
    void (*touch)(fuse_req_t req, const struct fs_vnode *v);
    void (*rmdir)(fuse_req_t req, const struct fs_vnode *v, const char *name);
    void (*readlink)(fuse_req_t req, const struct fs_vnode *v);
    /* name NULL: the list of names. */
    void (*xattr)(fuse_req_t req, const struct fs_vnode *v, const char *name,
                  size_t size);
};
extern const struct fs_vnode_ops fs_control_ops, fs_lease_ops, fs_past_ops,
    fs_log_ops;

struct fs_vkind_row {
    const struct fs_vnode_ops *ops; /* NULL: there is no such kind */
    mode_t mode;
    enum fs_vkind parent; /* every directory of that kind has one ... */
    const char *name;     /* ... of this name; NULL: none has */
};
extern const struct fs_vkind_row fs_vkinds[FS_VKINDS];

/* --- the table --- */

struct fs_vnode_slot {
    struct hmap_node by_id, by_identity;
    struct list link;
    struct fs_vnode v; /* its key is the buffer below */
    struct buf key;
    uint64_t lookups;
};
struct fs_vnodes {
    struct hmap by_id, by_identity;
    struct fs_vnode_range {
        fuse_ino_t first;
        uint64_t step; /* the number at a place is first + place * step */
        uint64_t place_last;
        struct list slots;
    } leases, past;
    struct fs_renames *renames; /* NULL until the past is first checked */
};
void fs_vnode_insert(struct fs *fs, struct fs_vnode_slot *s);

/* The key is borrowed until the node is forgotten; false: it is. */
bool fs_vnode_find(const struct fs *fs, fuse_ino_t id, struct fs_vnode *ret);
/* The attributes of what has none of its own. */
struct stat fs_vnode_default_attr(const struct fs *fs, enum fs_vkind kind);
/* st_ino in at/ and log/: not that of the present file, or tools that compare
 * take the two for one. */
uint64_t fs_vnode_ino(const struct fs_vnode *v);
/* Counts a lookup.  The kernel may cache the entry for cache_s seconds. */
void fs_vnode_entry(struct fs *fs, const struct fs_vnode *v, double cache_s,
                    struct fuse_entry_param *ret);
void fs_vnode_reply_entry(fuse_req_t req, const struct fs_vnode *v,
                          double cache_s);
/* Looks the name up among those of fs_vkinds. */
void fs_vnode_lookup(fuse_req_t req, const struct fs_vnode *directory,
                     const char *name);
/* As fs_call_ask(), but a failure ends the call without `next`. */
void fs_vnode_ask(struct fs_call *c, void (*next)(struct fs_call *c));

/* --- open files (open_file.c) --- */

/* The handover state has a section for each pair of these. */
enum fs_vfile_type {
    FS_VFILE_TEXT,
    FS_VFILE_TXN,
    FS_VFILE_STREAM, /* a text that is read in order, whatever the offset */
    FS_VFILE_GRANT,  /* likewise; a write replaces it */
    FS_VFILE_VALUE,  /* of at/; counted in fs->past_bytes */
    FS_VFILE_LOG,
    FS_VFILE_LEASES /* the directory: the text is an array of lease ids */
};

struct fs_vfile {
    struct list link; /* in fs->controls */
    uint64_t number;  /* of fs/core/fh_table.h */
    enum fs_vfile_type type;
    struct buf text;
    size_t read; /* bytes of a stream */
    struct fs_txn *txn;
    struct fs_log *log;
};

struct fs_vfile *fs_vfile_new(struct fs *fs, enum fs_vfile_type type,
                              struct bytes text);
void fs_vfile_free(struct fs *fs, struct fs_vfile *f); /* NULL is fine */
/* Frees the file if the kernel no longer wants it. */
void fs_vfile_reply_open(fuse_req_t req, struct fuse_file_info *file,
                         struct fs_vfile *f);
/* Ends a call that opens c->file, as a file with that text. */
void fs_vfile_opened(struct fs_call *c, enum fs_vfile_type type,
                     struct bytes text);

/* lease_dir.c: a write to leases/grant. */
void fs_grant_write(fuse_req_t req, struct bytes data,
                    const struct fuse_file_info *file);

#endif
