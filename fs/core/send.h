/* libfuse's reply functions, preceded by the commit of the journal (fs-H5).
 * tests/tidy lets no other file call them. */
#ifndef FS_CORE_SEND_H
#define FS_CORE_SEND_H

#define FUSE_USE_VERSION 35

#include <fuse_lowlevel.h>

int fs_send_attr(fuse_req_t req, const struct stat *attr, double timeout);
int fs_send_buf(fuse_req_t req, const char *data, size_t size);
int fs_send_create(fuse_req_t req, const struct fuse_entry_param *entry,
                   const struct fuse_file_info *file);
int fs_send_entry(fuse_req_t req, const struct fuse_entry_param *entry);
int fs_send_err(fuse_req_t req, int error);
int fs_send_lock(fuse_req_t req, const struct flock *lock);
int fs_send_open(fuse_req_t req, const struct fuse_file_info *file);
int fs_send_statfs(fuse_req_t req, const struct statvfs *totals);
int fs_send_write(fuse_req_t req, size_t size);
int fs_send_xattr(fuse_req_t req, size_t size);

#endif
