/* See router.h. The inode number, the name and the calling thread decide which
 * table of operations handles a request. */

#include <errno.h>

#include "fs/cache/cache.h"
#include "fs/control/control.h"
#include "fs/file/pages.h"
#include "fs/mount.h"
#include "fs/noopen/noopen.h"
#include "fs/notify/replay.h"
#include "fs/ops/export.h"
#include "fs/ops/handlers.h"
#include "fs/router.h"

/* clang-format off */
#define FS_FILE struct fuse_file_info *file
/* Whether the request is for .keelfs. A request with two operands is for
 * .keelfs if either operand is. */
#define NODE fs_control_has(id)
#define NAME fs_control_is_name(id, name)

/* X(operation, table, error if the table lacks it, parameters, arguments) */
#define FS_OPERATIONS(X) \
    X(lookup, fs_export_is_name(name) ? &fs_export_operations : of(req, NAME && !(NODE && drops_pages(req))), ENOENT, (fuse_req_t req, fuse_ino_t id, const char *name), (req, id, name)) \
    X(mknod, of(req, NAME), EROFS, (fuse_req_t req, fuse_ino_t id, const char *name, mode_t mode, dev_t device), (req, id, name, mode, device)) \
    X(mkdir, of(req, NAME), EROFS, (fuse_req_t req, fuse_ino_t id, const char *name, mode_t mode), (req, id, name, mode)) \
    X(create, of(req, NAME), EROFS, (fuse_req_t req, fuse_ino_t id, const char *name, mode_t mode, FS_FILE), (req, id, name, mode, file)) \
    X(symlink, of(req, NAME), EROFS, (fuse_req_t req, const char *to, fuse_ino_t id, const char *name), (req, to, id, name)) \
    X(link, of(req, NAME || fs_control_has(other)), EROFS, (fuse_req_t req, fuse_ino_t other, fuse_ino_t id, const char *name), (req, other, id, name)) \
    X(unlink, of(req, NAME), EROFS, (fuse_req_t req, fuse_ino_t id, const char *name), (req, id, name)) \
    X(rmdir, of(req, NAME), EROFS, (fuse_req_t req, fuse_ino_t id, const char *name), (req, id, name)) \
    X(rename, of(req, NAME || fs_control_is_name(other, other_name)), EROFS, (fuse_req_t req, fuse_ino_t id, const char *name, fuse_ino_t other, const char *other_name, unsigned int flags), (req, id, name, other, other_name, flags)) \
    X(getattr, of(req, NODE), ESTALE, (fuse_req_t req, fuse_ino_t id, FS_FILE), (req, id, file)) \
    X(setattr, of(req, NODE), EROFS, (fuse_req_t req, fuse_ino_t id, struct stat *attr, int to_set, FS_FILE), (req, id, attr, to_set, file)) \
    X(access, of(req, NODE), EACCES, (fuse_req_t req, fuse_ino_t id, int mask), (req, id, mask)) \
    X(readlink, of(req, NODE), EINVAL, (fuse_req_t req, fuse_ino_t id), (req, id)) \
    X(setxattr, of(req, NODE), EOPNOTSUPP, (fuse_req_t req, fuse_ino_t id, const char *name, const char *value, size_t size, int flags), (req, id, name, value, size, flags)) \
    X(getxattr, of(req, NODE), EOPNOTSUPP, (fuse_req_t req, fuse_ino_t id, const char *name, size_t size), (req, id, name, size)) \
    X(listxattr, of(req, NODE), EOPNOTSUPP, (fuse_req_t req, fuse_ino_t id, size_t size), (req, id, size)) \
    X(removexattr, of(req, NODE), EOPNOTSUPP, (fuse_req_t req, fuse_ino_t id, const char *name), (req, id, name)) \
    X(open, of(req, NODE), EACCES, (fuse_req_t req, fuse_ino_t id, FS_FILE), (req, id, file)) \
    X(read, of(req, NODE), EBADF, (fuse_req_t req, fuse_ino_t id, size_t size, off_t offset, FS_FILE), (req, id, size, offset, file)) \
    X(write, of(req, NODE), EBADF, (fuse_req_t req, fuse_ino_t id, const char *data, size_t size, off_t offset, FS_FILE), (req, id, data, size, offset, file)) \
    X(fallocate, of(req, NODE), EBADF, (fuse_req_t req, fuse_ino_t id, int mode, off_t offset, off_t size, FS_FILE), (req, id, mode, offset, size, file)) \
    X(copy_file_range, of(req, NODE || fs_control_has(other)), EXDEV, (fuse_req_t req, fuse_ino_t other, off_t offset_in, struct fuse_file_info *in, fuse_ino_t id, off_t offset, FS_FILE, size_t size, int flags), (req, other, offset_in, in, id, offset, file, size, flags)) \
    X(flush, of_flush(req, NODE, file), 0, (fuse_req_t req, fuse_ino_t id, FS_FILE), (req, id, file)) \
    X(fsync, of(req, NODE), 0, (fuse_req_t req, fuse_ino_t id, int data_only, FS_FILE), (req, id, data_only, file)) \
    X(release, of_release(req, NODE, file), 0, (fuse_req_t req, fuse_ino_t id, FS_FILE), (req, id, file)) \
    X(getlk, of(req, NODE), ENOLCK, (fuse_req_t req, fuse_ino_t id, FS_FILE, struct flock *lock), (req, id, file, lock)) \
    X(setlk, of(req, NODE), ENOLCK, (fuse_req_t req, fuse_ino_t id, FS_FILE, struct flock *lock, int sleep), (req, id, file, lock, sleep)) \
    X(flock, of(req, NODE), ENOLCK, (fuse_req_t req, fuse_ino_t id, FS_FILE, int operation), (req, id, file, operation)) \
    X(opendir, of(req, NODE), ENOTDIR, (fuse_req_t req, fuse_ino_t id, FS_FILE), (req, id, file)) \
    X(readdir, of(req, NODE), ENOTDIR, (fuse_req_t req, fuse_ino_t id, size_t size, off_t offset, FS_FILE), (req, id, size, offset, file)) \
    X(readdirplus, of(req, NODE), ENOTDIR, (fuse_req_t req, fuse_ino_t id, size_t size, off_t offset, FS_FILE), (req, id, size, offset, file)) \
    X(releasedir, of_programs(fuse_req_userdata(req), NODE), 0, (fuse_req_t req, fuse_ino_t id, FS_FILE), (req, id, file)) \
    X(fsyncdir, of(req, NODE), 0, (fuse_req_t req, fuse_ino_t id, int data_only, FS_FILE), (req, id, data_only, file))
/* clang-format on */

typedef const struct fuse_lowlevel_ops *op_table;

static op_table of_programs(const struct fs *fs, bool control)
{
    return fs->options.no_open ? &fs_noopen_operations
           : control           ? &fs_control_operations
                               : &fs_tree_operations;
}

static bool drops_pages(fuse_req_t req)
{
    return fs_helpers_page_worker(fuse_req_userdata(req),
                                  fs_asker_of(req).thread) < FS_PAGE_WORKERS;
}

static op_table of(fuse_req_t req, bool control)
{
    struct fs *fs = fuse_req_userdata(req);
    if (!control && drops_pages(req)) {
        return &fs_page_worker_operations;
    }
    if (!control && fs_cache_is_own(fs, req)) {
        return &fs_cache_operations;
    }
    return !control && fs_helper_of(fs, req) != NULL ? &fs_replay_operations
                                                     : of_programs(fs, control);
}

/* A file that a worker has opened may be closed by another thread, so it is
 * recognized by its file handle of 0. */
static bool is_workers_file(const struct fs *fs, bool control,
                            const struct fuse_file_info *file)
{
    return file->fh == 0 && !control && !fs->options.no_open;
}

static op_table of_flush(fuse_req_t req, bool control,
                         const struct fuse_file_info *file)
{
    return is_workers_file(fuse_req_userdata(req), control, file)
               ? &fs_replay_operations
               : of(req, control);
}

/* The handle alone decides. Linux 7.2 and early 7.3 put a thread's ID into a
 * RELEASE, and that may be a worker's although the file is a program's. */
static op_table of_release(fuse_req_t req, bool control,
                           const struct fuse_file_info *file)
{
    const struct fs *fs = fuse_req_userdata(req);
    return is_workers_file(fs, control, file) ? &fs_replay_operations
                                              : of_programs(fs, control);
}

#define ROUTE(operation, table_of, error, parameters, arguments)               \
    static void route_##operation parameters                                   \
    {                                                                          \
        op_table r = table_of;                                                 \
        if (r->operation != NULL) {                                            \
            r->operation arguments;                                            \
        } else if (r != &fs_replay_operations && r != &fs_cache_operations &&  \
                   r != &fs_page_worker_operations) {                          \
            (void)fs_send_err(req, error); /* fails if aborted */              \
        } else {                                                               \
            fs_tree_operations.operation arguments;                            \
        }                                                                      \
    }
FS_OPERATIONS(ROUTE)

/* Distributions backport FUSE, so its version says more than uname(2). */
#define PROTOCOL_OF_LINUX_6_1 37
static unsigned kernel_protocol = PROTOCOL_OF_LINUX_6_1;

bool fs_kernel_is_old(void)
{
    return kernel_protocol < PROTOCOL_OF_LINUX_6_1;
}

static void init(void *userdata, struct fuse_conn_info *conn)
{
    of_programs(userdata, false)->init(userdata, conn);
    /* This capability is not recorded in fs->wants, so that a reload can take
     * over a mount that did not request it. */
    conn->want |= conn->capable & FUSE_CAP_EXPORT_SUPPORT;
    kernel_protocol = conn->proto_minor;
}

static void forget_one(struct fs *fs, fuse_ino_t id, uint64_t lookups)
{
    if (fs_control_has(id)) {
        fs_control_forget(fs, id, lookups);
    } else {
        fs_node_forget(fs, id, lookups);
    }
}

static void forget(fuse_req_t req, fuse_ino_t id, uint64_t lookups)
{
    forget_one(fuse_req_userdata(req), id, lookups);
    fuse_reply_none(req);
}

static void forget_multi(fuse_req_t req, size_t count,
                         struct fuse_forget_data *forgets)
{
    for (size_t i = 0; i < count; i++) {
        forget_one(fuse_req_userdata(req), forgets[i].ino, forgets[i].nlookup);
    }
    fuse_reply_none(req);
}

#define ROW(operation, table_of, error, parameters, arguments)                 \
    .operation = route_##operation,

const struct fuse_lowlevel_ops fs_operations = {
    FS_OPERATIONS(ROW).init = init,
    .forget = forget,
    .forget_multi = forget_multi,
    .statfs = fs_statfs,
};
