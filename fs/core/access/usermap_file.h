/* The file of the option usermap=, which is read again when it changes. Reading
 * it and resolving user names may block, so both are done off the event loop
 * (lib/base/offload.h). */
#ifndef FS_CORE_ACCESS_USERMAP_FILE_H
#define FS_CORE_ACCESS_USERMAP_FILE_H

#include "fs/core/access/usermap.h"

struct fs_usermap_file;

/* Opens and parses the file, which may block. The caller must close *ret even
 * after a failure. */
enum status fs_usermap_file_open(struct bytes path,
                                 struct fs_usermap_file **ret,
                                 struct fs_usermap *ret_map,
                                 struct fault *reterr) MUST_USE;
/* Replaces *map if the file has changed and is valid. *trouble is set to the
 * file's error, or to "". If the check stalls, a later call delivers its
 * result. */
void fs_usermap_file_check(struct fs_usermap_file *f, struct fs_usermap *map,
                           struct fault *trouble);
/* Accepts NULL. */
void fs_usermap_file_close(struct fs_usermap_file *f);

#endif
