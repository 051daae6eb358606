/* Files that are created without a name, by O_TMPFILE. */
#ifndef FS_OPS_TMPFILE_H
#define FS_OPS_TMPFILE_H

#include "fs/core/inode.h"

/* Turns a TMPFILE request into a CREATE, which has the same body and reply.
 * libfuse 3.14 does not know TMPFILE. The request's open flags still include
 * O_TMPFILE. */
void fs_tmpfile_translate(struct fuse_buf *request);
/* Handles a CREATE request that has the flag O_TMPFILE. */
void fs_tmpfile_open(fuse_req_t req, fuse_ino_t parent, mode_t mode,
                     const struct fuse_file_info *file);
/* Handles the LINK of an inode for which fs_node_is_unnamed() is true. */
void fs_tmpfile_link(fuse_req_t req, struct fs_node *n, fuse_ino_t parent,
                     const char *name);

#endif
