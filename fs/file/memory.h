/* Counts the memory of open files against their users' shares
 * (fs/core/shares.h). */
#ifndef FS_FILE_MEMORY_H
#define FS_FILE_MEMORY_H

#include "fs/core/internal.h"

struct fs_handle;

/* The bytes of the values that open files hold, including those in .keelfs/at.
 * A value counts once, however many handles share it. */
uint64_t fs_memory_values_bytes(const struct fs *fs);

/* Returns true, and counts the bytes, if the user's open files may hold `more`
 * bytes in addition. */
bool fs_memory_take(struct fs *fs, uint32_t uid, uint64_t more);
/* The same for an open of this value, which takes nothing if the file's handles
 * hold it already. */
bool fs_memory_take_open(struct fs *fs, uint32_t uid, const struct fs_node *n,
                         const struct kv_item *item);
/* The same for an edit through the handle that ends at the offset `end`. */
bool fs_memory_take_edit(const struct fs_handle *h, uint64_t end);

#endif
