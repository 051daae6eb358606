/* The services that the program provides to its mounts (struct fs_host in
 * fs/fs.h). */
#ifndef CMD_SERVER_MOUNT_HOST_H
#define CMD_SERVER_MOUNT_HOST_H

#include "cmd/server/mounts.h"

/* Returns the program's fs_host, with the given `metrics` callback and its
 * `arg`. */
struct fs_host host_of(void (*metrics)(void *arg, struct buf *to), void *arg);
void host_log_metrics(struct buf *to);
/* Appends the metrics of a process that has mounts but is not a member. */
void host_metrics(const struct mounts *m, struct buf *to);

#endif
