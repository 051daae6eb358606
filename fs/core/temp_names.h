/* The names that programs give to temporary files.  With keys=plain such files
 * stay on this mount (fs/core/local.h). */
#ifndef FS_CORE_TEMP_NAMES_H
#define FS_CORE_TEMP_NAMES_H

#include "fs/core/internal.h"

/* Fills fs->temp_names from the options. */
void fs_temp_names_init(struct fs *fs);
/* Whether the key's last component matches a pattern for temporary names.
 * Always false without keys=plain. */
bool fs_is_temp_name(const struct fs *fs, struct bytes key);

#endif
