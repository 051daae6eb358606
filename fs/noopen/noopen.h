/* The noopen mount: a read-only mount on which the kernel opens files and reads
 * cached data without sending requests. */
#ifndef FS_NOOPEN_NOOPEN_H
#define FS_NOOPEN_NOOPEN_H

#include "fs/core/internal.h"

/* Handles all requests except those of workers. Missing operations are
 * refused. */
extern const struct fuse_lowlevel_ops fs_noopen_operations;

void fs_noopen_init(struct fs *fs);
void fs_noopen_fini(struct fs *fs);
/* Drops the values that can be fetched again, before a handover. */
void fs_noopen_drop_values(struct fs *fs);

/* Mounts at fs->mount_point, and gives the device to fs->session. */
enum status fs_noopen_mount(struct fs *fs, struct fault *reterr) MUST_USE;

#endif
