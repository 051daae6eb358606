/* What the mounts cannot know themselves: fs/fs.h. */
#ifndef CMD_SERVER_HOST_H
#define CMD_SERVER_HOST_H

#include "cmd/server/mounts.h"

/* metrics: as in struct fs_host, with its arg. */
struct fs_host host_of(void (*metrics)(void *arg, struct buf *to), void *arg);
void host_log_metrics(struct buf *to);
/* What a process says that has mounts and is no member. */
void host_metrics(const struct mounts *m, struct buf *to);

#endif
