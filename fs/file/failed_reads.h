/* Finds the replacements that an outage has cut short (fs-F72). If the reads of
 * `cat a b >f` fail, the shell still closes `f`, and nothing in that close says
 * that the value is incomplete. */
#ifndef FS_FILE_FAILED_READS_H
#define FS_FILE_FAILED_READS_H

#include "fs/file/handle.h"

/* Called before the thread learns that its read has timed out. */
void fs_input_note_failure(struct fs *fs, uint32_t thread, bool is_stat);
/* A write after the outage shows that the writer has gone on. */
void fs_input_note_write(struct fs_writing *w);
/* Called when a close of the handle arrives. */
void fs_input_note_close(const struct fs_handle *h);
/* Called when the store has accepted the check of a hidden writer's close. That
 * close succeeds, so another process's failed read must not discard data. */
void fs_input_note_check(struct fs_writing *w);
/* Whether the buffer's publication must fail without being sent. An fsync and
 * the timer of an open file still publish, so that a log keeps working. */
bool fs_writing_is_cut_short(const struct fs_writing *w);

#endif
