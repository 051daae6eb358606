/* What happens to a file that was created here and is not published yet, when
 * another client takes its name or its directory (F22). */
#ifndef FS_NOTIFY_NEW_FILES_H
#define FS_NOTIFY_NEW_FILES_H

#include "fs/core/inode.h"

/* Whether the new file's handles may go on in this file, which has got its
 * name. */
bool fs_new_file_may_join(const struct fs *fs, const struct fs_node *n,
                          const struct kv_item *item);
/* A directory was made or moved to `directory`. A new file of its name ends. */
void fs_new_file_end_at(struct fs *fs, struct bytes directory);
/* The directory was removed or replaced. The new files in it end. */
void fs_new_files_end_below(struct fs *fs, struct bytes directory,
                            enum fs_node_state why);

#endif
