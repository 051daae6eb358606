/* Saves that fail after their writes were accepted. The writer may never look
 * at the error, so the mount logs and counts each one. It also remembers which
 * files lack the value that was to create or replace them. */
#ifndef FS_FILE_FAILED_SAVES_H
#define FS_FILE_FAILED_SAVES_H

#include "fs/file/handle.h"

/* Call this when a publication ends, or a buffer is discarded because of `st`.
 * A buffer counts as one failed save, however often it is retried. */
void fs_save_ended(struct fs_writing *w, enum status st);
/* Returns the error of the save that was to create or replace the file, if the
 * store still lacks that value. Otherwise, or if `n` is NULL, returns ST_OK. */
enum status fs_save_missing(const struct fs *fs, const struct fs_node *n);
void fs_failed_saves_free(struct fs *fs);

#endif
