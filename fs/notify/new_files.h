/* Handles a file that was created here and is not published yet, when another
 * client takes its name or removes its directory (fs-F22). */
#ifndef FS_NOTIFY_NEW_FILES_H
#define FS_NOTIFY_NEW_FILES_H

#include "fs/core/inode.h"

/* Whether the handles of the new file `n` may continue on `item`, the file that
 * now has its name. */
bool fs_new_file_may_join(const struct fs *fs, const struct fs_node *n,
                          const struct kv_item *item);
/* If an unpublished new file has the name of `directory`, which was just
 * created or moved there, ends that file. */
void fs_new_file_end_at(struct fs *fs, struct bytes directory);
/* Ends the new files below a directory that was removed or replaced. */
void fs_new_files_end_below(struct fs *fs, struct bytes directory,
                            enum fs_node_state why);

#endif
