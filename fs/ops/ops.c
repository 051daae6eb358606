/* The tree's room: its operations, and what is asked of the kernel. */

#include <errno.h>

#include "fs/lock/lock.h"
#include "fs/ops/handlers.h"

static void init(void *userdata, struct fuse_conn_info *conn)
{
    struct fs *fs = userdata;
    const unsigned unwanted = FUSE_CAP_SPLICE_READ | FUSE_CAP_SPLICE_WRITE |
                              FUSE_CAP_SPLICE_MOVE | FUSE_CAP_WRITEBACK_CACHE |
                              FUSE_CAP_READDIRPLUS | FUSE_CAP_READDIRPLUS_AUTO;
    conn->want &= ~unwanted;
    /* The flag comes with OPEN, and a changed size or mtime empties the page
     * cache: that is what private mappings read from. */
    conn->want |=
        conn->capable & (FUSE_CAP_ATOMIC_O_TRUNC | FUSE_CAP_AUTO_INVAL_DATA |
                         FUSE_CAP_PARALLEL_DIROPS | FUSE_CAP_FLOCK_LOCKS |
                         FUSE_CAP_POSIX_LOCKS);
    if (fs->options.consistency == FS_SERIALIZABLE) {
        /* Only there does the kernel keep what it brings. */
        conn->want |=
            conn->capable & (FUSE_CAP_READDIRPLUS | FUSE_CAP_READDIRPLUS_AUTO);
    }
    if (conn->max_write > FS_WRITE_MAX) {
        conn->max_write = FS_WRITE_MAX;
    }
    fs->write_max = conn->max_write;
    fs->wants = conn->want;
    conn->time_gran = 1;
    fs_locks_begin(fs);
}

/* Who lost a lock on the file gets nothing from it until he lets go. */
static void read_file(fuse_req_t req, fuse_ino_t id, size_t size, off_t offset,
                      struct fuse_file_info *file)
{
    if (fs_lock_is_lost(req, file)) {
        (void)fuse_reply_err(req, EIO); /* or aborted */
    } else {
        fs_read(req, id, size, offset, file);
    }
}

static void write_file(fuse_req_t req, fuse_ino_t id, const char *data,
                       size_t size, off_t offset, struct fuse_file_info *file)
{
    if (fs_lock_is_lost(req, file)) {
        (void)fuse_reply_err(req, EIO); /* or aborted */
    } else {
        fs_write(req, id, data, size, offset, file);
    }
}

/* Locks end before the file is closed. */
static void flush_file(fuse_req_t req, fuse_ino_t id,
                       struct fuse_file_info *file)
{
    if (!fs_lock_flush(req, id, file)) {
        fs_flush(req, id, file);
    }
}

static void release_file(fuse_req_t req, fuse_ino_t id,
                         struct fuse_file_info *file)
{
    if (!fs_lock_release(req, id, file)) {
        fs_release(req, id, file);
    }
}

const struct fuse_lowlevel_ops fs_tree_operations = {
    .init = init,
    .lookup = fs_lookup,
    .getattr = fs_getattr,
    .setattr = fs_setattr,
    .readlink = fs_readlink,
    .symlink = fs_symlink,
    .link = fs_link,
    .mknod = fs_mknod,
    .mkdir = fs_mkdir,
    .unlink = fs_unlink,
    .rmdir = fs_rmdir,
    .open = fs_open,
    .create = fs_create,
    .read = read_file,
    .write = write_file,
    .flush = flush_file,
    .fsync = fs_fsync,
    .getlk = fs_getlk,
    .setlk = fs_setlk,
    .flock = fs_flock,
    .release = release_file,
    .fallocate = fs_fallocate,
    .copy_file_range = fs_copy_file_range,
    .opendir = fs_opendir,
    .readdir = fs_readdir,
    .readdirplus = fs_readdirplus,
    .releasedir = fs_releasedir,
    .fsyncdir = fs_fsyncdir,
    .rename = fs_rename,
    .setxattr = fs_setxattr,
    .getxattr = fs_getxattr,
    .listxattr = fs_listxattr,
    .removexattr = fs_removexattr,
    .statfs = fs_statfs,
    .access = fs_access,
};
