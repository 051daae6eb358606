/* The READ and WRITE requests of the kernel's page cache (fs/file/pages.h). */
#ifndef FS_OPS_PAGE_IO_H
#define FS_OPS_PAGE_IO_H

#include "fs/file/handle.h"

void fs_read_pages(fuse_req_t req, fuse_ino_t id, struct fs_handle *h,
                   size_t size, off_t offset);
void fs_write_pages(fuse_req_t req, fuse_ino_t id, struct fs_handle *h,
                    struct bytes data, off_t offset);

/* Publishes the write buffers of a mapped file until the buffer `own` (or the
 * committed value, if `own` is NULL) contains everything that the mappings
 * show. Called before each edit, so that the edits of different processes are
 * committed in order. Returns true if the call must wait; it then continues
 * with `next`. */
bool fs_pages_wait_for_edits(struct fs_call *c, const struct fs_writing *own,
                             fs_step *next);

#endif
