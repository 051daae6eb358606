/* The rooms of the mounted filesystem.  Each request belongs to one of them:
 *
 *   tree     the keys                            the handlers (handlers.h)
 *   replay   what a replay helper asks           answers.c
 *   control  .keelfs                             control*.c
 *            its leases/; its at/ and log/       lease_*.c; past*.c, log_*.c
 *
 * fs/router.c finds the room; no room calls another's operations.  An operation
 * that a room does not have is, in order: leases/, at/, log/ -> .keelfs ->
 * refused with the error below; replay -> the tree's. */
#ifndef FS_ROUTER_H
#define FS_ROUTER_H

#include "fs/core/internal.h"

extern const struct fuse_lowlevel_ops fs_tree_operations;
extern const struct fuse_lowlevel_ops fs_replay_operations;
extern const struct fuse_lowlevel_ops fs_control_operations;
extern const struct fuse_lowlevel_ops fs_lease_operations;
extern const struct fuse_lowlevel_ops fs_past_operations;

/* The session's: all of them behind the router. */
extern const struct fuse_lowlevel_ops fs_operations;

/* clang-format off */
#define FS_FILE struct fuse_file_info *file

/* X(operation, room, error of .keelfs, parameters behind the request, arguments):
 * `room` is an expression of router.c. */
#define FS_OPERATIONS(X) \
    X(lookup, of_lookup(req, id, name), ENOENT, (fuse_req_t req, fuse_ino_t id, const char *name), (req, id, name)) \
    X(mknod, of_name(req, id, name), EROFS, (fuse_req_t req, fuse_ino_t id, const char *name, mode_t mode, dev_t device), (req, id, name, mode, device)) \
    X(mkdir, of_name(req, id, name), EROFS, (fuse_req_t req, fuse_ino_t id, const char *name, mode_t mode), (req, id, name, mode)) \
    X(create, of_name(req, id, name), EROFS, (fuse_req_t req, fuse_ino_t id, const char *name, mode_t mode, FS_FILE), (req, id, name, mode, file)) \
    X(symlink, of_name(req, id, name), EROFS, (fuse_req_t req, const char *to, fuse_ino_t id, const char *name), (req, to, id, name)) \
    X(link, of_either(req, other, id, name), EROFS, (fuse_req_t req, fuse_ino_t other, fuse_ino_t id, const char *name), (req, other, id, name)) \
    X(unlink, of_name(req, id, name), EROFS, (fuse_req_t req, fuse_ino_t id, const char *name), (req, id, name)) \
    X(rmdir, of_name(req, id, name), EROFS, (fuse_req_t req, fuse_ino_t id, const char *name), (req, id, name)) \
    X(rename, of_names(req, id, name, other, other_name), EROFS, (fuse_req_t req, fuse_ino_t id, const char *name, fuse_ino_t other, const char *other_name, unsigned int flags), (req, id, name, other, other_name, flags)) \
    X(getattr, of_node(req, id), ESTALE, (fuse_req_t req, fuse_ino_t id, FS_FILE), (req, id, file)) \
    X(setattr, of_node(req, id), EROFS, (fuse_req_t req, fuse_ino_t id, struct stat *attr, int to_set, FS_FILE), (req, id, attr, to_set, file)) \
    X(access, of_node(req, id), EACCES, (fuse_req_t req, fuse_ino_t id, int mask), (req, id, mask)) \
    X(readlink, of_node(req, id), EINVAL, (fuse_req_t req, fuse_ino_t id), (req, id)) \
    X(setxattr, of_node(req, id), EOPNOTSUPP, (fuse_req_t req, fuse_ino_t id, const char *name, const char *value, size_t size, int flags), (req, id, name, value, size, flags)) \
    X(getxattr, of_node(req, id), EOPNOTSUPP, (fuse_req_t req, fuse_ino_t id, const char *name, size_t size), (req, id, name, size)) \
    X(listxattr, of_node(req, id), EOPNOTSUPP, (fuse_req_t req, fuse_ino_t id, size_t size), (req, id, size)) \
    X(removexattr, of_node(req, id), EOPNOTSUPP, (fuse_req_t req, fuse_ino_t id, const char *name), (req, id, name)) \
    X(open, of_node(req, id), EACCES, (fuse_req_t req, fuse_ino_t id, FS_FILE), (req, id, file)) \
    X(read, of_node(req, id), EBADF, (fuse_req_t req, fuse_ino_t id, size_t size, off_t offset, FS_FILE), (req, id, size, offset, file)) \
    X(write, of_node(req, id), EBADF, (fuse_req_t req, fuse_ino_t id, const char *data, size_t size, off_t offset, FS_FILE), (req, id, data, size, offset, file)) \
    X(fallocate, of_node(req, id), EBADF, (fuse_req_t req, fuse_ino_t id, int mode, off_t offset, off_t size, FS_FILE), (req, id, mode, offset, size, file)) \
    X(copy_file_range, of_either(req, other, id, NULL), EXDEV, (fuse_req_t req, fuse_ino_t other, off_t offset_in, struct fuse_file_info *in, fuse_ino_t id, off_t offset, FS_FILE, size_t size, int flags), (req, other, offset_in, in, id, offset, file, size, flags)) \
    X(flush, of_file(req, id, file), 0, (fuse_req_t req, fuse_ino_t id, FS_FILE), (req, id, file)) \
    X(fsync, of_node(req, id), 0, (fuse_req_t req, fuse_ino_t id, int data_only, FS_FILE), (req, id, data_only, file)) \
    X(release, of_file(req, id, file), 0, (fuse_req_t req, fuse_ino_t id, FS_FILE), (req, id, file)) \
    X(getlk, of_node(req, id), ENOLCK, (fuse_req_t req, fuse_ino_t id, FS_FILE, struct flock *lock), (req, id, file, lock)) \
    X(setlk, of_node(req, id), ENOLCK, (fuse_req_t req, fuse_ino_t id, FS_FILE, struct flock *lock, int sleep), (req, id, file, lock, sleep)) \
    X(flock, of_node(req, id), ENOLCK, (fuse_req_t req, fuse_ino_t id, FS_FILE, int operation), (req, id, file, operation)) \
    X(opendir, of_node(req, id), ENOTDIR, (fuse_req_t req, fuse_ino_t id, FS_FILE), (req, id, file)) \
    X(readdir, of_node(req, id), ENOTDIR, (fuse_req_t req, fuse_ino_t id, size_t size, off_t offset, FS_FILE), (req, id, size, offset, file)) \
    X(readdirplus, of_node(req, id), ENOTDIR, (fuse_req_t req, fuse_ino_t id, size_t size, off_t offset, FS_FILE), (req, id, size, offset, file)) \
    X(releasedir, of_node(req, id), 0, (fuse_req_t req, fuse_ino_t id, FS_FILE), (req, id, file)) \
    X(fsyncdir, of_node(req, id), 0, (fuse_req_t req, fuse_ino_t id, int data_only, FS_FILE), (req, id, data_only, file))
/* clang-format on */

#endif
