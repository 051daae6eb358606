/* The FUSE operations below .keelfs: each finds the virtual inode, does what
 * all kinds have in common, and leaves the rest to the kind's operations.
 *
 * It is read-only, but for txn and leases/: what would change it is EROFS,
 * whoever asks, and only at/ has extended attributes. */

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "fs/control/history.h"
#include "fs/control/past_values.h"
#include "fs/control/present.h"
#include "fs/control/txn.h"
#include "fs/core/access/owners.h"
#include "fs/core/fh_table.h"
#include "fs/core/path.h"
#include "fs/ops/lease.h"
#include "fs/ops/readdir.h"

#define TO_EXECUTE 0x20 /* the kernel's FMODE_EXEC */
#define TIMES_NOW  (FUSE_SET_ATTR_ATIME_NOW | FUSE_SET_ATTR_MTIME_NOW)

/* Replies with the error, if it is one. */
static bool refused(fuse_req_t req, int error)
{
    if (error != 0) {
        (void)fs_send_err(req, error); /* or aborted, here and below */
    }
    return error != 0;
}

/* The node's operations; NULL: ESTALE has been replied. */
static const struct fs_vnode_ops *find(fuse_req_t req, fuse_ino_t id,
                                       struct fs_vnode *ret)
{
    const bool found = fs_vnode_find(fuse_req_userdata(req), id, ret);
    return refused(req, found ? 0 : ESTALE) ? NULL : fs_vkinds[ret->kind].ops;
}

/* --- names and attributes --- */

bool fs_control_is_name(fuse_ino_t parent, const char *name)
{
    return fs_control_has(parent) ||
           (parent == FUSE_ROOT_ID && strcmp(name, FS_CONTROL_NAME) == 0);
}

static void permitted_lookup(fuse_req_t req, const struct fs_vnode *v,
                             struct fs_vargs *args)
{
    fs_vkinds[v->kind].ops->lookup(req, v, args->name);
}

static void lookup(fuse_req_t req, fuse_ino_t parent, const char *name)
{
    struct fs *fs = fuse_req_userdata(req);
    const struct fs_asker who = fs_asker_of(req);
    struct fs_vnode v = {.kind = FS_V_CONTROL};
    if (parent != FUSE_ROOT_ID && find(req, parent, &v) == NULL) {
        return;
    }
    const struct fs_vnode_ops *ops = fs_vkinds[v.kind].ops;
    if (v.kind >= FS_V_PAST_FILE
            ? ops->may(req, &v, X_OK) != 0
            : !fs_may_indirectly(fs, fs->root, &who, X_OK)) {
        (void)fs_send_err(req, EACCES);
    } else if (parent == FUSE_ROOT_ID) {
        fs_vnode_reply_entry(req, &v, 0);
    } else {
        fs_present_guard(req, &v, X_OK, (struct fs_vargs){.name = name},
                         permitted_lookup);
    }
}

/* Restores the kernel's size of a stream, which O_TRUNC or a seek may have
 * changed, by storing a byte at its end. After the invalidation, the kernel
 * passes the next reply to stat(2), but does not adopt its size. Both calls
 * fail only if the kernel has no such inode. */
static void keep_stream_size(const struct fs *fs, fuse_ino_t id)
{
    char zero = 0;
    struct fuse_bufvec byte = FUSE_BUFVEC_INIT(1);
    byte.buf[0].mem = &zero;
    if (fs->mount_point != NULL) {
        (void)fuse_lowlevel_notify_store(fs->session, id, FS_STREAM_SIZE - 1,
                                         &byte, 0);
        (void)fuse_lowlevel_notify_inval_inode(fs->session, id, -1, 0);
    }
}

static void getattr(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *file)
{
    struct fs_vnode v;
    const struct fs_vnode_ops *ops = find(req, id, &v);
    if (ops == NULL) {
        return;
    }
    const bool past = v.kind == FS_V_PAST_FILE || v.kind == FS_V_PAST_DIRECTORY;
    if (!past) {
        v.attr.st_mtim = v.attr.st_ctim = v.attr.st_atim =
            fs_vnode_default_attr(fuse_req_userdata(req), v.kind).st_mtim;
    }
    if (ops->size != NULL && !S_ISDIR(v.attr.st_mode)) {
        fs_attr_set_size(&v.attr, ops->size(req, &v, file));
    }
    fs_vfile_set_size(fuse_req_userdata(req), v.kind, &v.attr);
    if (file == NULL && fs_vkind_is_stream(v.kind)) {
        keep_stream_size(fuse_req_userdata(req), id);
    }
    const bool has_name_id = fs_owners_show(fuse_req_userdata(req), &v.attr);
    (void)fs_send_attr(req, &v.attr, past && !has_name_id ? FS_CACHE_S : 0);
}

static bool takes_writes(const struct fs_vnode *v)
{
    return v->kind == FS_V_TXN || v->kind == FS_V_GRANT;
}

static void setattr(fuse_req_t req, fuse_ino_t id, struct stat *attr,
                    int to_set, struct fuse_file_info *file)
{
    struct fs_vnode v;
    const struct fs_vnode_ops *ops = find(req, id, &v);
    (void)attr;
    if (ops == NULL) {
        return;
    }
    if (takes_writes(&v) && to_set == FUSE_SET_ATTR_SIZE) {
        getattr(req, id, file); /* `>` empties what has no contents */
    } else if (ops->touch != NULL && (to_set & TIMES_NOW) == TIMES_NOW) {
        ops->touch(req, &v);
    } else {
        (void)fs_send_err(req, EROFS);
    }
}

static void permitted_access(fuse_req_t req, const struct fs_vnode *v,
                             struct fs_vargs *args)
{
    (void)v;
    (void)args;
    (void)fs_send_err(req, 0);
}

static void may_access(fuse_req_t req, fuse_ino_t id, int mask)
{
    struct fs_vnode v;
    const struct fs_vnode_ops *ops = find(req, id, &v);
    if (ops != NULL && !refused(req, ops->may(req, &v, mask))) {
        fs_present_guard(req, &v, mask, (struct fs_vargs){.name = NULL},
                         permitted_access);
    }
}

static void remove_directory(fuse_req_t req, fuse_ino_t parent,
                             const char *name)
{
    struct fs_vnode v;
    const struct fs_vnode_ops *ops =
        parent == FUSE_ROOT_ID ? &fs_control_ops : find(req, parent, &v);
    if (ops != NULL && ops->rmdir != NULL) {
        ops->rmdir(req, &v, name);
    } else if (ops != NULL) {
        (void)fs_send_err(req, EROFS);
    }
}

static void permitted_readlink(fuse_req_t req, const struct fs_vnode *v,
                               struct fs_vargs *args)
{
    (void)args;
    fs_vkinds[v->kind].ops->readlink(req, v);
}

static void read_link(fuse_req_t req, fuse_ino_t id)
{
    struct fs_vnode v;
    const struct fs_vnode_ops *ops = find(req, id, &v);
    if (ops != NULL && !refused(req, S_ISLNK(v.attr.st_mode) ? 0 : EINVAL)) {
        fs_present_guard(req, &v, F_OK, (struct fs_vargs){.name = NULL},
                         permitted_readlink);
    }
}

static void permitted_xattr(fuse_req_t req, const struct fs_vnode *v,
                            struct fs_vargs *args)
{
    fs_vkinds[v->kind].ops->xattr(req, v, args->name, args->size);
}

static void get_xattr(fuse_req_t req, fuse_ino_t id, const char *name,
                      size_t size)
{
    struct fs_vnode v;
    const struct fs_vnode_ops *ops = find(req, id, &v);
    if (ops != NULL && ops->xattr != NULL &&
        (name == NULL || strncmp(name, "user.", 5) == 0)) {
        fs_present_guard(req, &v, name != NULL ? R_OK : F_OK,
                         (struct fs_vargs){.name = name, .size = size},
                         permitted_xattr);
    } else if (ops != NULL) {
        (void)fs_send_err(req, EOPNOTSUPP);
    }
}

static void list_xattr(fuse_req_t req, fuse_ino_t id, size_t size)
{
    get_xattr(req, id, NULL, size);
}

/* --- files --- */

static struct fs_vfile *file_of(fuse_req_t req,
                                const struct fuse_file_info *file)
{
    return fs_opened(fuse_req_userdata(req), file->fh);
}

static void permitted_open(fuse_req_t req, const struct fs_vnode *v,
                           struct fs_vargs *args)
{
    args->file.fh = v->id; /* for fs_vfile_reply_open() */
    fs_vkinds[v->kind].ops->open(req, v, &args->file);
}

static void open_file(fuse_req_t req, fuse_ino_t id,
                      struct fuse_file_info *file)
{
    struct fs_vnode v;
    const struct fs_vnode_ops *ops = find(req, id, &v);
    /* In leases/, O_TRUNC alone is no write. */
    const int writing = O_ACCMODE | (ops == &fs_lease_ops ? 0 : O_TRUNC);
    const int want = (file->flags & writing) != O_RDONLY ? W_OK
                     : (file->flags & TO_EXECUTE) != 0   ? X_OK
                                                         : R_OK;
    if (ops != NULL && !refused(req, S_ISDIR(v.attr.st_mode) ? EISDIR
                                     : want == W_OK && !takes_writes(&v)
                                         ? EROFS
                                         : ops->may(req, &v, want))) {
        fs_present_guard(req, &v, want, (struct fs_vargs){.file = *file},
                         permitted_open);
    }
}

static void read_file(fuse_req_t req, fuse_ino_t id, size_t size, off_t offset,
                      struct fuse_file_info *file)
{
    struct fs_vfile *f = file_of(req, file);
    const struct fs *fs = fuse_req_userdata(req);
    (void)id;
    if (fs->mount_point != NULL && f->type != FS_VFILE_VALUE &&
        file->lock_owner == 0) {
        (void)fs_send_err(req, EINVAL); /* a read for the page cache */
    } else if (f->txn != NULL) {
        fs_txn_run(req, f->txn, FS_TXN_READS, size, offset);
    } else if (f->log != NULL) {
        fs_log_read(req, f->log, size, offset, file);
    } else {
        const bool stream =
            f->type == FS_VFILE_STREAM || f->type == FS_VFILE_GRANT;
        const struct bytes b =
            fs_slice(f->value != NULL ? payload_bytes(f->value->payload)
                                      : buf_bytes(&f->text),
                     stream ? f->read : (uint64_t)offset, size);
        if (fs_send_buf(req, (const char *)b.data, b.size) == 0) {
            f->read += b.size;
        }
    }
}

static void write_file(fuse_req_t req, fuse_ino_t id, const char *data,
                       size_t size, off_t offset, struct fuse_file_info *file)
{
    const struct fs_vfile *f = file_of(req, file);
    const struct bytes b = {(const uint8_t *)data, size};
    (void)id;
    (void)offset;
    if (f->txn != NULL) {
        fs_txn_write(req, f->txn, b);
    } else if (f->type == FS_VFILE_GRANT) {
        fs_grant_write(req, b, file);
    } else {
        (void)fs_send_err(req, EBADF);
    }
}

static void flush(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *file)
{
    if (id == FS_CONTROL_ID_FIRST + FS_V_TXN) {
        fs_txn_run(req, file_of(req, file)->txn, FS_TXN_CLOSES, 0, 0);
    } else {
        (void)fs_send_err(req, 0);
    }
}

static void sync_file(fuse_req_t req, fuse_ino_t id, int data_only,
                      struct fuse_file_info *file)
{
    (void)data_only;
    if (id == FS_CONTROL_ID_FIRST + FS_V_TXN) {
        fs_txn_run(req, file_of(req, file)->txn, FS_TXN_SYNCS, 0, 0);
    } else {
        (void)fs_send_err(req, 0);
    }
}

static void release(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *file)
{
    (void)id;
    struct fs_vfile *f = file_of(req, file);
    if (f != NULL && f->txn != NULL) {
        fs_txn_release(f->txn);
    }
    fs_vfile_free(fuse_req_userdata(req), f);
    (void)fs_send_err(req, 0);
}

/* --- directories --- */

static void permitted_opendir(fuse_req_t req, const struct fs_vnode *v,
                              struct fs_vargs *args)
{
    fs_vkinds[v->kind].ops->opendir(req, v, &args->file);
}

static void open_directory(fuse_req_t req, fuse_ino_t id,
                           struct fuse_file_info *file)
{
    struct fs_vnode v;
    const struct fs_vnode_ops *ops = find(req, id, &v);
    file->fh = 0; /* unless there is something to remember */
    if (ops == NULL ||
        refused(req,
                S_ISDIR(v.attr.st_mode) ? ops->may(req, &v, R_OK) : ENOTDIR)) {
        return;
    }
    if (ops->opendir != NULL) {
        fs_present_guard(req, &v, R_OK, (struct fs_vargs){.file = *file},
                         permitted_opendir);
    } else {
        (void)fs_send_open(req, file);
    }
}

/* The name at that position: the dots, those of fs_vkinds, then the leases of
 * an open leases/.  NULL behind the last. */
static const char *name_at(enum fs_vkind directory, const struct fs_vfile *f,
                           size_t at, char *room, enum fs_vkind *ret)
{
    *ret = directory;
    if (at < FS_DOTS) {
        return at == 0 ? "." : "..";
    }
    at -= FS_DOTS;
    for (*ret = FS_V_CONTROL; *ret < FS_VKINDS; (*ret)++) {
        const struct fs_vkind_row *row = &fs_vkinds[*ret];
        if (row->name != NULL && row->parent == directory && at-- == 0) {
            return row->name;
        }
    }
    *ret = FS_V_LEASE;
    if (f == NULL || at >= f->text.size / sizeof(int64_t)) {
        return NULL;
    }
    fs_lease_name(((const int64_t *)(const void *)f->text.data)[at], room);
    return room;
}

static void permitted_readdir(fuse_req_t req, const struct fs_vnode *v,
                              struct fs_vargs *args)
{
    fs_vkinds[v->kind].ops->readdir(req, args->size, args->offset, &args->file,
                                    args->plus);
}

static void list(fuse_req_t req, fuse_ino_t id, size_t size, off_t offset,
                 const struct fuse_file_info *file, bool plus)
{
    struct fs_vnode v;
    const struct fs_vnode_ops *ops = find(req, id, &v);
    if (ops == NULL) {
        return;
    }
    if (ops->readdir != NULL) {
        const struct fs_vargs args = {
            .size = size, .offset = offset, .file = *file, .plus = plus};
        fs_present_guard(req, &v, R_OK, args, permitted_readdir);
        return;
    }
    struct buf reply = {.size = 0};
    char room[FS_LEASE_NAME_SIZE];
    const char *name;
    enum fs_vkind kind;
    for (size_t at = (size_t)offset;
         (name = name_at(v.kind, file_of(req, file), at, room, &kind)) !=
             NULL &&
         fs_dirent_size(req, plus, name) <= size - reply.size;
         at++) {
        /* Node 0: the kernel looks it up when it is wanted.  So the number of
         * what has no fixed one is no more than a hint. */
        const struct fuse_entry_param entry = {
            .attr = {.st_ino = kind > FS_V_TXN ? FS_LEASES_ID_FIRST
                               : at == 1       ? FUSE_ROOT_ID
                                               : FS_CONTROL_ID_FIRST + kind,
                     .st_mode = fs_vkinds[kind].mode & S_IFMT}};
        fs_dirent_add(req, plus, name, &entry, (off_t)at + 1, &reply);
    }
    (void)fs_send_buf(req, (const char *)reply.data, reply.size);
    buf_fini(&reply);
}

static void list_names(fuse_req_t req, fuse_ino_t id, size_t size, off_t offset,
                       struct fuse_file_info *file)
{
    list(req, id, size, offset, file, false);
}

static void list_plus(fuse_req_t req, fuse_ino_t id, size_t size, off_t offset,
                      struct fuse_file_info *file)
{
    list(req, id, size, offset, file, true);
}

/* Those of at/ are listings, as in the present. */
static void release_directory(fuse_req_t req, fuse_ino_t id,
                              struct fuse_file_info *file)
{
    if (id >= FS_LEASES_ID_FIRST) {
        release(req, id, file);
        return;
    }
    fs_listing_free(fs_opened(fuse_req_userdata(req), file->fh));
    (void)fs_send_err(req, 0);
}

const struct fuse_lowlevel_ops fs_control_operations = {
    .lookup = lookup,
    .getattr = getattr,
    .setattr = setattr,
    .access = may_access,
    .rmdir = remove_directory,
    .readlink = read_link,
    .getxattr = get_xattr,
    .listxattr = list_xattr,
    .open = open_file,
    .read = read_file,
    .write = write_file,
    .flush = flush,
    .fsync = sync_file,
    .release = release,
    .opendir = open_directory,
    .readdir = list_names,
    .readdirplus = list_plus,
    .releasedir = release_directory,
};
