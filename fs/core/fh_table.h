/* What the kernel has open, by the numbers that it keeps for us
 * (fuse_file_info.fh).  Not by address: another process may go on with them
 * (fs/handover.h).
 */
#ifndef FS_CORE_FH_TABLE_H
#define FS_CORE_FH_TABLE_H

#include "fs/core/internal.h"

/* Its number, never 0, until it is removed. */
uint64_t fs_opened_add(struct fs *fs, void *thing);
/* The same with a number that the kernel has already, and nothing else. */
void fs_opened_put(struct fs *fs, uint64_t number, void *thing);
void fs_opened_remove(struct fs *fs, uint64_t number); /* 0 is fine */
void fs_opened_fini(struct fs *fs);

/* NULL: 0, which stands for what there is nothing to remember of. */
static inline void *fs_opened(const struct fs *fs, uint64_t number)
{
    must(number <= fs->opened.count);
    return number == 0 ? NULL : fs->opened.things[number - 1];
}

#endif
