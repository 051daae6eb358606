/* Maps the numbers that the kernel keeps for open files and directories
 * (fuse_file_info.fh) to their objects. Addresses would not survive a handover
 * to another process (fs/handover.h). */
#ifndef FS_CORE_FH_TABLE_H
#define FS_CORE_FH_TABLE_H

#include "fs/core/internal.h"

/* Returns the object's number, which is never 0. */
uint64_t fs_opened_add(struct fs *fs, void *thing);
/* Adds an object under an unused number that the kernel already has. */
void fs_opened_put(struct fs *fs, uint64_t number, void *thing);
/* Releases a handle number. Does nothing if the number is 0. */
void fs_opened_remove(struct fs *fs, uint64_t number);
void fs_opened_fini(struct fs *fs);

/* Returns NULL for 0, the number of an open that needs no state, and for a
 * number whose object was lost in a crash. */
static inline void *fs_opened(const struct fs *fs, uint64_t number)
{
    const uint32_t index = (uint32_t)number - 1;
    return index < fs->opened.count && fs->opened.slots[index].number == number
               ? fs->opened.slots[index].thing
               : NULL;
}

#endif
