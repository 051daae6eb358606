/* Negotiates FUSE_DIRECT_IO_ALLOW_MMAP, with which Linux 6.6 and later allow
 * shared mappings of a file whose reads bypass the page cache. libfuse 3.14
 * does not know the flag, so it is read from and written to the raw messages.
 * So is FUSE_PARALLEL_DIROPS, which that version leaves out of its reply. */
#ifndef FS_INIT_FLAGS_H
#define FS_INIT_FLAGS_H

#include "fs/core/internal.h"

/* Answers the session's first request, which is in fs->input. Keeps a copy in
 * fs->init, and sets fs->maps_shared. */
void fs_init_process(struct fs *fs);

#endif
