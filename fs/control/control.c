/* The control directory's operations: a directory that never changes, and
 * files that are made when they are opened. */

#include "fs/control/control.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fs/control/history.h"
#include "fs/control/lease_dir.h"
#include "fs/control/txn.h"
#include "fs/core/access/users.h"
#include "fs/core/attr.h"
#include "fs/core/fh_table.h"
#include "fs/core/path.h"
#include "fs/core/serialize.h"
#include "lib/base/must.h"

#define DOTS 2 /* "." and ".." */

struct open_file {
    struct list link; /* in fs->controls */
    uint64_t number;  /* of fs/core/fh_table.h */
    struct buf text;
    struct fs_txn *txn; /* of that file; else NULL */
};

static fuse_ino_t id_of(enum fs_control_file file)
{
    return FS_CONTROL_ID_FIRST + 1 + (fuse_ino_t)file;
}

static bool is_there(fuse_ino_t id)
{
    must(fs_control_has(id) && !fs_leases_has(id));
    return id - FS_CONTROL_ID_FIRST <= FS_CONTROL_FILES_COUNT;
}

static bool is_directory(fuse_ino_t id)
{
    return id == FS_CONTROL_ID_FIRST;
}

static bool is_txn(fuse_ino_t id)
{
    return id == id_of(FS_CONTROL_TXN);
}

bool fs_control_is_name(fuse_ino_t parent, const char *name)
{
    return fs_control_has(parent) ||
           (parent == FUSE_ROOT_ID && strcmp(name, FS_CONTROL_NAME) == 0);
}

static struct stat attr_of(const struct fs *fs, fuse_ino_t id)
{
    /* What a file will say is not known before it is opened: no size, as in
     * /proc, and programs read to the end. */
    const int64_t now_ns = fs_wall_ns(fs);
    struct stat attr = {.st_ino = id,
                        .st_mode = is_directory(id) ? S_IFDIR | 0555
                                   : is_txn(id)     ? S_IFREG | 0600
                                                    : S_IFREG | 0444,
                        .st_nlink = 1,
                        .st_uid = is_txn(id) ? geteuid() : fs->options.uid,
                        .st_gid = is_txn(id) ? getegid() : fs->options.gid,
                        .st_blksize = 4096,
                        .st_mtim = {.tv_sec = now_ns / 1000000000,
                                    .tv_nsec = now_ns % 1000000000}};
    attr.st_ctim = attr.st_atim = attr.st_mtim;
    return attr;
}

/* --- names and attributes --- */

/* 0: there is none. */
static fuse_ino_t find(fuse_ino_t parent, const char *name)
{
    if (parent == FUSE_ROOT_ID) {
        return FS_CONTROL_ID_FIRST;
    }
    for (int i = 0; i < FS_CONTROL_FILES_COUNT; i++) {
        if (is_directory(parent) && strcmp(name, fs_control_names[i]) == 0) {
            return id_of((enum fs_control_file)i);
        }
    }
    return 0;
}

void fs_control_lookup(fuse_req_t req, fuse_ino_t parent, const char *name)
{
    must(fs_control_is_name(parent, name));
    struct fs *fs = fuse_req_userdata(req);
    const struct fs_asker who = fs_asker_of(req);
    if (!fs_may(fs, fs->root, &who, X_OK)) {
        (void)fuse_reply_err(req, EACCES); /* or aborted, here and below */
        return;
    }
    const fuse_ino_t id = find(parent, name);
    if (id == 0) {
        (void)fuse_reply_err(req, strlen(name) > FS_NAME_MAX ? ENAMETOOLONG
                                                             : ENOENT);
        return;
    }
    const struct fuse_entry_param entry = {.ino = id,
                                           .generation = 1,
                                           .attr = attr_of(fs, id),
                                           .entry_timeout =
                                               fs_names_cache_s(fs)};
    (void)fuse_reply_entry(req, &entry);
}

void fs_control_getattr(fuse_req_t req, fuse_ino_t id)
{
    if (!is_there(id)) {
        (void)fuse_reply_err(req, ESTALE);
        return;
    }
    const struct stat attr = attr_of(fuse_req_userdata(req), id);
    (void)fuse_reply_attr(req, &attr, 0.0);
}

void fs_control_access(fuse_req_t req, fuse_ino_t id, int mask)
{
    const int error = (mask & X_OK) != 0 && !is_directory(id) ? EACCES
                      : is_txn(id) ? fs_txn_may_open(fuse_req_userdata(req),
                                                     req, (mask & W_OK) != 0)
                      : (mask & W_OK) != 0 ? EROFS
                                           : 0;
    (void)fuse_reply_err(req, error);
}

/* --- files --- */

static struct open_file *open_file_of(fuse_req_t req,
                                      const struct fuse_file_info *file)
{
    return fs_opened(fuse_req_userdata(req), file->fh);
}

static void open_file_free(struct fs *fs, struct open_file *f)
{
    fs_opened_remove(fs, f->number);
    list_remove(&f->link);
    if (f->txn != NULL) {
        fs_txn_free(f->txn);
    }
    buf_fini(&f->text);
    free(f);
}

static void reply_open(struct fs *fs, fuse_req_t req,
                       struct fuse_file_info *file, struct open_file *f)
{
    f->number = fs_opened_add(fs, f);
    list_push(&fs->controls, &f->link);
    file->fh = f->number;
    file->direct_io = 1; /* or the size, 0, would end it */
    if (fuse_reply_open(req, file) != 0) {
        open_file_free(fs, f); /* nobody will release it */
    }
}

static void locks_filtered(struct fs_call *c)
{
    struct open_file *f = xcalloc(1, sizeof *f);
    buf_append(&f->text, buf_bytes(&c->data));
    reply_open(c->fs, c->req, &c->file, f);
    fs_call_replied(c);
}

/* Without the files whose names are hidden from the user. */
static void open_locks(struct fs *fs, fuse_req_t req,
                       const struct fuse_file_info *file)
{
    struct fs_call *c = fs_call_begin(fs, req, FS_CALL_READS);
    if (c != NULL) {
        c->file = *file;
        fs_control_locks(fs, fs_filter_of_call(c));
        fs_filter_finish(c, locks_filtered);
    }
}

void fs_control_open(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *file)
{
    struct fs *fs = fuse_req_userdata(req);
    const bool writes =
        (file->flags & O_ACCMODE) != O_RDONLY || (file->flags & O_TRUNC) != 0;
    const int error = !is_there(id)      ? ESTALE
                      : is_directory(id) ? EISDIR
                      : is_txn(id)       ? fs_txn_may_open(fs, req, writes)
                      : writes           ? EROFS
                                         : 0;
    if (error != 0) {
        (void)fuse_reply_err(req, error);
        return;
    }
    const struct fs_asker who = fs_asker_of(req);
    if (id == id_of(FS_CONTROL_LOCKS) &&
        !fs_users_may_list(&who, buf_bytes(&fs->prefix))) {
        (void)fuse_reply_err(req, EACCES); /* it names files */
        return;
    }
    if (id == id_of(FS_CONTROL_LOCKS) && !fs_sees_all(who.uid)) {
        open_locks(fs, req, file);
        return;
    }
    struct open_file *f = xcalloc(1, sizeof *f);
    f->txn = is_txn(id) ? fs_txn_new(fs) : NULL;
    fs_control_text(fs, (enum fs_control_file)(id - FS_CONTROL_ID_FIRST - 1),
                    &f->text);
    reply_open(fs, req, file, f);
}

void fs_control_read(fuse_req_t req, size_t size, off_t offset,
                     struct fuse_file_info *file)
{
    struct open_file *f = open_file_of(req, file);
    if (f->txn != NULL) {
        fs_txn_read(req, f->txn, size, offset);
        return;
    }
    const struct bytes text = buf_bytes(&f->text);
    if (offset < 0 || (uint64_t)offset >= text.size) {
        (void)fuse_reply_buf(req, NULL, 0);
        return;
    }
    const struct bytes rest = bytes_after(text, (size_t)offset);
    (void)fuse_reply_buf(req, (const char *)rest.data,
                         rest.size < size ? rest.size : size);
}

void fs_control_write(fuse_req_t req, fuse_ino_t id, struct bytes data,
                      struct fuse_file_info *file)
{
    if (is_txn(id)) {
        fs_txn_write(req, open_file_of(req, file)->txn, data);
    } else {
        (void)fuse_reply_err(req, EBADF);
    }
}

void fs_control_flush(fuse_req_t req, fuse_ino_t id,
                      struct fuse_file_info *file)
{
    if (is_txn(id)) {
        fs_txn_flush(req, open_file_of(req, file)->txn);
    } else {
        (void)fuse_reply_err(req, 0);
    }
}

void fs_control_fsync(fuse_req_t req, fuse_ino_t id,
                      struct fuse_file_info *file)
{
    if (is_txn(id)) {
        fs_txn_fsync(req, open_file_of(req, file)->txn);
    } else {
        (void)fuse_reply_err(req, 0);
    }
}

void fs_control_setattr(fuse_req_t req, fuse_ino_t id, int to_set)
{
    if (is_txn(id) && to_set == FUSE_SET_ATTR_SIZE) {
        fs_control_getattr(req, id); /* `>` empties what has no contents */
    } else {
        (void)fuse_reply_err(req, EROFS);
    }
}

void fs_control_release(fuse_req_t req, struct fuse_file_info *file)
{
    open_file_free(fuse_req_userdata(req), open_file_of(req, file));
    (void)fuse_reply_err(req, 0);
}

void fs_control_fini(struct fs *fs)
{
    while (!list_is_empty(&fs->controls)) {
        open_file_free(fs,
                       container_of(fs->controls.next, struct open_file, link));
    }
}

/* --- the directory --- */

void fs_control_opendir(fuse_req_t req, fuse_ino_t id,
                        struct fuse_file_info *file)
{
    if (!is_directory(id)) {
        (void)fuse_reply_err(req, is_there(id) ? ENOTDIR : ESTALE);
        return;
    }
    file->fh = 0; /* there is nothing to remember */
    (void)fuse_reply_open(req, file);
}

/* The entry at that position; NULL behind the last. */
static const char *entry_at(size_t at, struct stat *ret)
{
    *ret = (struct stat){.st_ino = FS_CONTROL_ID_FIRST, .st_mode = S_IFDIR};
    if (at == 0) {
        return ".";
    }
    if (at == 1) {
        ret->st_ino = FUSE_ROOT_ID;
        return "..";
    }
    if (at >= DOTS + FS_CONTROL_FILES_COUNT) {
        static const char *const directories[] = {FS_LEASES_NAME, FS_AT_NAME,
                                                  FS_LOG_NAME};
        at -= DOTS + FS_CONTROL_FILES_COUNT;
        ret->st_ino = FS_LEASES_ID_FIRST; /* no more than a hint */
        return at < count_of(directories) ? directories[at] : NULL;
    }
    ret->st_ino = id_of((enum fs_control_file)(at - DOTS));
    ret->st_mode = S_IFREG;
    return fs_control_names[at - DOTS];
}

bool fs_control_list(fuse_req_t req, struct buf *reply, size_t size, bool plus,
                     const char *name, const struct stat *attr, size_t at)
{
    const size_t need =
        plus ? fuse_add_direntry_plus(req, NULL, 0, name, NULL, 0)
             : fuse_add_direntry(req, NULL, 0, name, NULL, 0);
    if (need > size - reply->size) {
        return false;
    }
    char *to = (char *)buf_extend(reply, need);
    if (plus) {
        /* Node 0: the kernel looks it up when it is wanted. */
        const struct fuse_entry_param entry = {.ino = 0, .attr = *attr};
        (void)fuse_add_direntry_plus(req, to, need, name, &entry,
                                     (off_t)at + 1);
    } else {
        (void)fuse_add_direntry(req, to, need, name, attr, (off_t)at + 1);
    }
    return true;
}

void fs_control_readdir(fuse_req_t req, size_t size, off_t offset, bool plus)
{
    struct buf reply = {.size = 0};
    struct stat attr;
    const char *name;
    size_t at = offset < 0 ? SIZE_MAX : (size_t)offset;
    while ((name = entry_at(at, &attr)) != NULL &&
           fs_control_list(req, &reply, size, plus, name, &attr, at)) {
        at++;
    }
    (void)fuse_reply_buf(req, (const char *)reply.data, reply.size);
    buf_fini(&reply);
}

/* --- to another process --- */

void fs_controls_carry(struct fs_carry *c)
{
    const size_t count = fs_carry_list(c, &c->fs->controls);
    struct list *at = &c->fs->controls;
    for (size_t i = 0; i < count; i++) {
        at = at->next;
        struct open_file *f = c->loads
                                  ? xcalloc(1, sizeof *f)
                                  : container_of(at, struct open_file, link);
        CARRY(c, f->number);
        CARRY(c, f->text);
        bool is_txn_file = f->txn != NULL;
        CARRY(c, is_txn_file);
        if (is_txn_file) {
            f->txn = c->loads ? fs_txn_new(c->fs) : f->txn;
            fs_txn_carry(c, f->txn);
        }
        if (c->loads) {
            fs_opened_put(c->fs, f->number, f);
            list_push(&c->fs->controls, &f->link);
            at = &f->link;
        }
    }
}
