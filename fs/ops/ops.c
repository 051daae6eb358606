/* The tree's room: its operations, and what is asked of the kernel. */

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
    if (fs->options.is_backup) {
        conn->want &= ~(unsigned)(FUSE_CAP_FLOCK_LOCKS | FUSE_CAP_POSIX_LOCKS);
    }
    if (conn->max_write > FS_WRITE_MAX) {
        conn->max_write = FS_WRITE_MAX;
    }
    fs->write_max = conn->max_write;
    fs->wants = conn->want;
    conn->time_gran = 1;
    /* Write-backs are answered when they are published, so this limits the size
     * of one publication. The kernel's default is 12 requests. */
    conn->max_background = 1024;
    /* A remote mount of a prefix is sent lock records once it needs them. */
    if (!fs_is_remote(fs) ||
        bytes_equal(buf_bytes(&fs->prefix), bytes_of("/"))) {
        fs_locks_begin(fs);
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
    .read = fs_read,
    .write = fs_write,
    .flush = fs_flush,
    .fsync = fs_fsync,
    .getlk = fs_getlk,
    .setlk = fs_setlk,
    .flock = fs_flock,
    .release = fs_release,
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
