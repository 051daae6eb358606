/* READDIR, for current directories and for those of a past revision. */
#ifndef FS_OPS_READDIR_H
#define FS_OPS_READDIR_H

#include "fs/core/listing.h"

#define FS_DOTS 2 /* "." and ".." */

/* Begin and end an OPENDIR. The call owns the listing until the reply. */
void fs_opendir_begin(struct fs_call *c, struct fs_listing *l,
                      const struct fuse_file_info *file);
void fs_opendir_end(struct fs_call *c);

/* Answers a READDIR or READDIRPLUS of an open listing. */
void fs_list(fuse_req_t req, size_t size, off_t offset,
             const struct fuse_file_info *file, bool plus,
             fs_listing_describe *describe);

size_t fs_dirent_size(fuse_req_t req, bool plus, const char *name);
/* Appends an entry to a reply; `next` is the offset of the one after it. */
void fs_dirent_add(fuse_req_t req, bool plus, const char *name,
                   const struct fuse_entry_param *entry, off_t next,
                   struct buf *to);

#endif
