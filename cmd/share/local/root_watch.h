/* Tells what a root is on this machine's disk, and when that may have changed.
 * rules/identity.h says what follows from a change. */
#ifndef CMD_SHARE_LOCAL_ROOT_WATCH_H
#define CMD_SHARE_LOCAL_ROOT_WATCH_H

#include "cmd/share/files/side.h"

/* Returns the identity of the root `path`, which is at that place. `fd` is the
 * open root, or -1. A reboot keeps the identity, and so does replacing a root
 * that is a file. */
uint64_t root_identity(const char *path, struct place at, int fd);

/* Makes the inotify descriptor report a change of each link in the path. */
void root_watch_links(int events, const char *path);

/* inotify says nothing about a mount. poll() reports POLLPRI for `fd` after
 * each change of the mount table. */
struct mount_watch {
    int fd;
    uint64_t mounts; /* a hash of those on, above or below a root */
};
/* Returns false if it cannot open the table, and sets errno. */
bool mount_watch_start(struct mount_watch *w);
/* Returns whether those mounts have changed since the last call. */
bool mount_watch_has_news(struct mount_watch *w, const struct ledger *l);

#endif
