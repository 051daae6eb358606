/* A second mount of the filesystem for the worker threads.
 *
 * A system call holds the mount that it goes through, so replays through the
 * user's mount would make umount fail with EBUSY. A thread keeps the private
 * mount open while the filesystem is mounted anywhere in this namespace, and
 * then closes it, which lets the filesystem end.
 *
 * fanotify gives its listeners descriptors that belong to this mount. So that
 * their paths are right, it sits in an otherwise empty tree, at the path of the
 * user's mount.
 */
#ifndef FS_NOTIFY_PRIVATE_MOUNT_H
#define FS_NOTIFY_PRIVATE_MOUNT_H

#include <sys/types.h>

#define FS_PRIVATE_PATH_SIZE 64

/* Clones the mount at `mount_point`, whose device must be `device`. Other
 * threads can use the clone through ret_path for as long as the calling thread
 * lives. The calling thread needs its own descriptor table. `allows_writes`
 * clears the clone's read-only flag. Returns false if the kernel refuses. */
bool fs_private_mount_open(const char *mount_point, dev_t device,
                           bool allows_writes,
                           char ret_path[FS_PRIVATE_PATH_SIZE]);
/* Returns when `device` is no longer mounted, or `stop` is readable. */
void fs_private_mount_wait(dev_t device, int stop);

#endif
