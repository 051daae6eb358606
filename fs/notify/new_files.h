/* Handles a file that was created here and is not published yet, when another
 * client takes its name or removes its directory (fs-F22). */
#ifndef FS_NOTIFY_NEW_FILES_H
#define FS_NOTIFY_NEW_FILES_H

#include "fs/core/inode.h"

/* Called when the stored file `item` has taken the name of the unpublished new
 * file `n`. Returns whether the open handles of `n` may become handles of that
 * stored file. */
bool fs_new_file_may_join(const struct fs *fs, const struct fs_node *n,
                          const struct kv_item *item);
/* Called when `directory` was just created or moved to its name. Removes the
 * unpublished new file with the same name, if there is one. */
void fs_new_file_end_at(struct fs *fs, struct bytes directory);
/* Removes the unpublished new files below a directory that was removed or
 * replaced. Their inodes get the final state `why`. */
void fs_new_files_end_below(struct fs *fs, struct bytes directory,
                            enum fs_node_state why);

#endif
