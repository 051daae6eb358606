/* Saves that fail after their writes were accepted. The writer may never look
 * at the error, so the mount logs and counts each one. For a minute it also
 * refuses to rename the file, unless a `write` has reported the failure. */
#ifndef FS_FILE_FAILED_SAVES_H
#define FS_FILE_FAILED_SAVES_H

#include "fs/file/handle.h"

/* Call this when a publication ends, or a buffer is discarded because of `st`.
 * A buffer counts as one failed save, however often it is retried. */
void fs_save_ended(struct fs_writing *w, enum status st);
/* Returns the error of the save, if the file lacks accepted writes and may not
 * be renamed. Otherwise, or if `n` is NULL, returns ST_OK. */
enum status fs_save_missing(const struct fs *fs, const struct fs_node *n);
/* Fails the call with that error, and logs the file's first refusal. Returns
 * false if there is no error. */
bool fs_save_refuses_rename(struct fs_call *c, const struct fs_node *n);
/* Whether the file has the size and checksum of the buffer's contents. */
bool fs_writing_is_stored(const struct fs_writing *w);
/* Call this before the buffer is freed or given up. If its save has failed, the
 * data is queued for fs_take_unsaved(). */
void fs_save_keep_data(struct fs_writing *w);
/* Logs that writes to a control file were discarded. They are not counted. */
void fs_failed_saves_log(struct fs *fs, const char *path, const char *why);
void fs_failed_saves_free(struct fs *fs);

#endif
