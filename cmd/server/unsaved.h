/* Keeps the data of failed saves in the state directory, for an administrator.
 * Saving it later would be wrong if the writer saw the error, and has repeated
 * its work.
 *
 *     unsaved/TIME-NUMBER-file|append-PATH   until it is deleted by hand
 *     unsaved/partial/…                      of killed writers, for a week */
#ifndef CMD_SERVER_UNSAVED_H
#define CMD_SERVER_UNSAVED_H

#include "fs/fs.h"

/* Takes the buffers, and logs where the data is, or why it is not kept. */
void unsaved_keep(const char *mount, struct fs_unsaved take);
/* Removes old partial copies, at most once an hour. */
void unsaved_expire(int64_t now_ns);

#endif
