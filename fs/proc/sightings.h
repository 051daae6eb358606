/* Reads the result of a search of a process's descriptors. */
#ifndef FS_PROC_SIGHTINGS_H
#define FS_PROC_SIGHTINGS_H

#include "lib/base/buf.h"

/* Appends the inode numbers (uint64_t) of the descriptors in `seen`, a buffer
 * of fs_file.seen, to `ret`. Returns false if not all of them are known. */
bool fs_sightings_numbers(const struct buf *seen, struct buf *ret);

#endif
