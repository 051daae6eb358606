/* Publishes the write buffer of a file that stays open (fs-P4). */
#ifndef FS_FILE_PUBLISH_TIMER_H
#define FS_FILE_PUBLISH_TIMER_H

#include "fs/file/handle.h"

/* Sets the buffer's timer after an edit. */
void fs_publish_schedule(struct fs_writing *w);
/* Schedules another attempt after a failed publication. */
void fs_writing_retry_later(struct fs_writing *w);
/* The callback of fs_writing.due. */
void fs_publish_on_timer(struct fs *fs, struct fs_timer *timer);

#endif
