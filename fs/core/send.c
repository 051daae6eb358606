/* See send.h. */

#include "fs/core/send.h"

#include "fs/core/internal.h"

static fuse_req_t journaled(fuse_req_t req)
{
    struct fs *fs = fuse_req_userdata(req);
    fs->hooks->will_reply(fs);
    return req;
}

int fs_send_attr(fuse_req_t req, const struct stat *attr, double timeout)
{
    return fuse_reply_attr(journaled(req), attr, timeout);
}

int fs_send_buf(fuse_req_t req, const char *data, size_t size)
{
    return fuse_reply_buf(journaled(req), data, size);
}

int fs_send_create(fuse_req_t req, const struct fuse_entry_param *entry,
                   const struct fuse_file_info *file)
{
    return fuse_reply_create(journaled(req), entry, file);
}

int fs_send_entry(fuse_req_t req, const struct fuse_entry_param *entry)
{
    return fuse_reply_entry(journaled(req), entry);
}

int fs_send_err(fuse_req_t req, int error)
{
    return fuse_reply_err(journaled(req), error);
}

int fs_send_lock(fuse_req_t req, const struct flock *lock)
{
    return fuse_reply_lock(journaled(req), lock);
}

int fs_send_open(fuse_req_t req, const struct fuse_file_info *file)
{
    return fuse_reply_open(journaled(req), file);
}

int fs_send_statfs(fuse_req_t req, const struct statvfs *totals)
{
    return fuse_reply_statfs(journaled(req), totals);
}

int fs_send_write(fuse_req_t req, size_t size)
{
    return fuse_reply_write(journaled(req), size);
}

int fs_send_xattr(fuse_req_t req, size_t size)
{
    return fuse_reply_xattr(journaled(req), size);
}
