/* Virtual inodes: everything below .keelfs, and the files that are open there.
 *
 * They are not in the inode table, and use ranges of node IDs that the table
 * reserves (fs/core/inode.h). An inode that exists only once has a fixed ID.
 * The others get an ID when they are looked up, until the kernel forgets them.
 * The kernel keeps the IDs across a reload, so the ranges must be the same in
 * every release. */
#ifndef FS_CONTROL_VNODE_H
#define FS_CONTROL_VNODE_H

#include "fs/control/control.h"
#include "fs/control/work.h"
#include "fs/core/attr.h"
#include "fs/core/call.h"

enum fs_vkind {
    /* Implemented in control.c. Their node IDs count from FS_CONTROL_ID_FIRST,
     * in this order. */
    FS_V_CONTROL,
    FS_V_STATUS,   /* lines of "name: value" */
    FS_V_LEADER,   /* the leader's name, its ID in hex, or "none" */
    FS_V_MEMBERS,  /* lines of "id name [leader] [self] [learner]" */
    FS_V_REVISION, /* this member's revision */
    FS_V_HEALTH,   /* "ok", or a line for each problem */
    FS_V_LOCKS,    /* a line for each lock holder and waiter */
    FS_V_METRICS,  /* the same as /metrics */
    FS_V_TXN,      /* runs transactions; see txn.h */
    /* Implemented in lease_dir.c. FS_V_LEASES has the node ID
     * FS_LEASES_ID_FIRST, and FS_V_GRANT has the next. */
    FS_V_LEASES,
    FS_V_GRANT,
    /* A lease's directory. Its three files have the next node IDs, and share
     * its lookup count. */
    FS_V_LEASE,
    FS_V_TTL,
    FS_V_GRANTED_TTL,
    FS_V_KEYS,
    /* See history.h. The low four bits are flags: 1 for an entry of log/, 2 for
     * at/ itself, 4 for a directory, 8 for %all. They are part of st_ino and of
     * the handover state. */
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
    int64_t number;   /* lease ID, or revision in at/ and log/ */
    struct bytes key; /* for a directory, its key prefix */
    /* If st_mode is 0, the kind's defaults apply. Name IDs are not resolved,
     * because the accounts may change while the kernel holds the inode. */
    struct stat attr;
    fuse_ino_t id; /* assigned by the table */
};

/* The operations of one kind of inode. Each replies to the request, except
 * `may` and `size`. If one is NULL, the request is refused or gets a default
 * reply (control_ops.c). */
struct fs_vnode_ops {
    /* Like access(2): returns 0 or an errno. `may`, `lookup` and `open` are
     * required. */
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
    /* With `name` NULL, lists the attribute names. */
    void (*xattr)(fuse_req_t req, const struct fs_vnode *v, const char *name,
                  size_t size);
};
extern const struct fs_vnode_ops fs_control_ops, fs_lease_ops, fs_past_ops,
    fs_log_ops;

struct fs_vkind_row {
    const struct fs_vnode_ops *ops; /* NULL for an unused kind */
    mode_t mode;
    enum fs_vkind parent; /* the kind of directory that contains it */
    const char *name;     /* its name in `parent`; NULL if not fixed */
};
extern const struct fs_vkind_row fs_vkinds[FS_VKINDS];

/* --- the table of virtual inodes --- */

struct fs_vnode_slot {
    struct hmap_node by_id, by_identity;
    struct list link;
    struct fs_vnode v; /* v.key points into `key` */
    struct buf key;
    uint64_t lookups;
};
struct fs_vnodes {
    struct hmap by_id, by_identity;
    struct hmap values; /* of struct fs_past_value */
    struct fs_vnode_range {
        fuse_ino_t first;
        /* The distance between node IDs: slot i has the ID first + i * step. */
        uint64_t step;
        uint64_t place_last;
        struct list slots;
    } leases, past;
    struct fs_renames *renames; /* NULL until the first history check */
    struct fs_work work;
};
void fs_vnode_insert(struct fs *fs, struct fs_vnode_slot *s);

/* Finds an inode by its node ID. Returns false if the kernel has forgotten the
 * inode. ret->key is valid until the kernel forgets it. */
bool fs_vnode_find(const struct fs *fs, fuse_ino_t id, struct fs_vnode *ret);
/* Returns the attributes for an inode that has none of its own. */
struct stat fs_vnode_default_attr(const struct fs *fs, enum fs_vkind kind);
/* Returns st_ino for at/ and log/. It differs from that of the present file, or
 * tools such as diff would treat the two as the same file. */
uint64_t fs_vnode_ino(const struct fs_vnode *v);
/* Fills in the entry for a reply, and increments the inode's lookup count. The
 * kernel may cache the entry for cache_s seconds. */
void fs_vnode_entry(struct fs *fs, const struct fs_vnode *v, double cache_s,
                    struct fuse_entry_param *ret);
void fs_vnode_reply_entry(fuse_req_t req, const struct fs_vnode *v,
                          double cache_s);
/* Looks up one of the fixed names in fs_vkinds. */
void fs_vnode_lookup(fuse_req_t req, const struct fs_vnode *directory,
                     const char *name);

/* --- open files (open_file.c) --- */

/* The order matters: a handover saves the files of the first two types
 * together, then those of the next two, and so on. */
enum fs_vfile_type {
    FS_VFILE_TEXT,
    FS_VFILE_TXN,
    FS_VFILE_STREAM, /* read sequentially; offsets are ignored */
    /* Like FS_VFILE_STREAM, but a write replaces its text (leases/grant). */
    FS_VFILE_GRANT,
    FS_VFILE_VALUE, /* a file in at/; it has `value` in place of `text` */
    FS_VFILE_LOG,
    FS_VFILE_LEASES /* leases/ itself; `text` is an array of lease IDs */
};

/* Memory that counts against a user's share of open files (fs/core/shares.h).
 */
struct fs_held_memory {
    uint32_t uid;
    uint64_t bytes;
};
/* Returns false if the share has no room. *held must be zeroed. */
bool fs_memory_hold(struct fs *fs, uint32_t uid, uint64_t bytes,
                    struct fs_held_memory *held);
void fs_memory_release(struct fs *fs, struct fs_held_memory *held);

struct fs_vfile {
    struct list link; /* in fs->controls */
    uint64_t number;  /* the file handle (fs/core/fh_table.h) */
    enum fs_vfile_type type;
    struct buf text;
    struct fs_past_value *value;
    fuse_ino_t sized; /* the inode whose size it sets while open, or 0 */
    size_t read;      /* bytes of a stream read so far */
    struct fs_held_memory held; /* the memory of a long `text` */
    struct fs_txn *txn;
    struct fs_log *log;
};

struct fs_vfile *fs_vfile_new(struct fs *fs, enum fs_vfile_type type,
                              struct bytes text);
void fs_vfile_free(struct fs *fs, struct fs_vfile *f); /* accepts NULL */
/* txn, leases/grant and the change logs are streams: stat shows no useful size
 * for them. splice(2) would end silently at that size, so the kernel's inode
 * gets FS_STREAM_SIZE instead. */
#define FS_STREAM_SIZE (INT64_C(1) << 62)
bool fs_vkind_is_stream(enum fs_vkind kind);
/* Gives a status file the size of its longest open text, but never 0. */
void fs_vfile_set_size(const struct fs *fs, enum fs_vkind kind,
                       struct stat *attr);
/* Replies to the open of the inode in file->fh. Frees the file if the request
 * was interrupted. */
void fs_vfile_reply_open(fuse_req_t req, struct fuse_file_info *file,
                         struct fs_vfile *f);
/* Ends a call that opens c->file, by replying with a new file that has this
 * text. */
void fs_vfile_opened(struct fs_call *c, enum fs_vfile_type type,
                     struct bytes text);
/* The same with c->data, which the file takes over. If that is long and the
 * user's share has no room for it, the call fails with ENOMEM. */
void fs_vfile_opened_with_data(struct fs_call *c, enum fs_vfile_type type);

/* Handles a write to leases/grant (lease_dir.c). */
void fs_grant_write(fuse_req_t req, struct bytes data,
                    const struct fuse_file_info *file);

#endif
