/* The operations of the control directory, and of leases/ in it.
 *
 * It is read-only, but for txn and leases/: what would change it is EROFS,
 * whoever asks, and it has no extended attributes, as /proc has none. */

#include <errno.h>

#include "fs/control/control.h"
#include "fs/control/lease_dir.h"
#include "fs/router.h"

/* What it does not have is refused with the error of fs/router.h. */
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wunused-parameter"
#define REFUSE(operation, room_of, error, parameters, arguments)               \
    static void refuse_##operation parameters                                  \
    {                                                                          \
        (void)fuse_reply_err(req, error); /* or aborted: nothing more to do */ \
    }
FS_OPERATIONS(REFUSE)

/* Its handlers need less than they are told. */
static void control_getattr(fuse_req_t req, fuse_ino_t id, FS_FILE)
{
    fs_control_getattr(req, id);
}

static void control_read(fuse_req_t req, fuse_ino_t id, size_t size,
                         off_t offset, FS_FILE)
{
    fs_control_read(req, size, offset, file);
}

static void control_write(fuse_req_t req, fuse_ino_t id, const char *data,
                          size_t size, off_t offset, FS_FILE)
{
    fs_control_write(req, id, (struct bytes){(const uint8_t *)data, size},
                     file);
}

static void control_fsync(fuse_req_t req, fuse_ino_t id, int data_only, FS_FILE)
{
    fs_control_fsync(req, id, file);
}

static void control_setattr(fuse_req_t req, fuse_ino_t id, struct stat *attr,
                            int to_set, FS_FILE)
{
    fs_control_setattr(req, id, to_set);
}

static void control_release(fuse_req_t req, fuse_ino_t id, FS_FILE)
{
    fs_control_release(req, file);
}

static void control_readdir(fuse_req_t req, fuse_ino_t id, size_t size,
                            off_t offset, FS_FILE)
{
    fs_control_readdir(req, size, offset, false);
}

static void control_readdirplus(fuse_req_t req, fuse_ino_t id, size_t size,
                                off_t offset, FS_FILE)
{
    fs_control_readdir(req, size, offset, true);
}

static void lease_getattr(fuse_req_t req, fuse_ino_t id, FS_FILE)
{
    fs_leases_getattr(req, id);
}

static void lease_setattr(fuse_req_t req, fuse_ino_t id, struct stat *attr,
                          int to_set, FS_FILE)
{
    fs_leases_setattr(req, id, to_set);
}

static void lease_read(fuse_req_t req, fuse_ino_t id, size_t size, off_t offset,
                       FS_FILE)
{
    fs_leases_read(req, size, file);
}

static void lease_write(fuse_req_t req, fuse_ino_t id, const char *data,
                        size_t size, off_t offset, FS_FILE)
{
    fs_leases_write(req, data, size, file);
}

static void lease_release(fuse_req_t req, fuse_ino_t id, FS_FILE)
{
    fs_leases_release(req, file);
}

static void lease_readdir(fuse_req_t req, fuse_ino_t id, size_t size,
                          off_t offset, FS_FILE)
{
    fs_leases_readdir(req, id, size, offset, file, false);
}

static void lease_readdirplus(fuse_req_t req, fuse_ino_t id, size_t size,
                              off_t offset, FS_FILE)
{
    fs_leases_readdir(req, id, size, offset, file, true);
}

static void lease_releasedir(fuse_req_t req, fuse_ino_t id, FS_FILE)
{
    fs_leases_releasedir(req, file);
}
#pragma GCC diagnostic pop

/* The later of two rows counts. */
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Woverride-init"
#define ROW(operation, room_of, error, parameters, arguments)                  \
    .operation = refuse_##operation,
const struct fuse_lowlevel_ops fs_control_operations = {
    FS_OPERATIONS(ROW).lookup = fs_control_lookup,
    .getattr = control_getattr,
    .setattr = control_setattr,
    .access = fs_control_access,
    .open = fs_control_open,
    .read = control_read,
    .write = control_write,
    .flush = fs_control_flush,
    .fsync = control_fsync,
    .release = control_release,
    .opendir = fs_control_opendir,
    .readdir = control_readdir,
    .readdirplus = control_readdirplus,
};
#pragma GCC diagnostic pop

const struct fuse_lowlevel_ops fs_lease_operations = {
    .lookup = fs_leases_lookup,
    .rmdir = fs_leases_rmdir,
    .getattr = lease_getattr,
    .setattr = lease_setattr,
    .access = fs_leases_access,
    .open = fs_leases_open,
    .read = lease_read,
    .write = lease_write,
    .release = lease_release,
    .opendir = fs_leases_opendir,
    .readdir = lease_readdir,
    .readdirplus = lease_readdirplus,
    .releasedir = lease_releasedir,
};
