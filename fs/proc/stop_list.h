/* Lists of the processes that have had SIGSTOP for their locks (pause.h), so
 * that they do not stay stopped for ever if keelfs dies. A frozen cgroup is
 * such a list by itself.
 *
 * Each list is a file in /dev/shm, which only its user can open. The process
 * that will continue the listed ones holds a flock on it. Without /dev/shm, the
 * pause works all the same. */
#ifndef FS_PROC_STOP_LIST_H
#define FS_PROC_STOP_LIST_H

#include <stdint.h>

#include "lib/base/buf.h"

/* Zeroed, it has no file. */
struct fs_stop_list {
    int fd;
    char path[80];
};

/* `processes` has a uint32_t for each. */
void fs_stop_list_write(struct fs_stop_list *l, uint64_t owner,
                        const struct buf *processes);
void fs_stop_list_close(struct fs_stop_list *l, bool removes);
/* Removes the owner's lists other than `own`, whose processes it has adopted.
 */
void fs_stop_list_remove_others(const struct fs_stop_list *own, uint64_t owner);

/* Appends the stopped processes of this user's lists that nobody holds. With
 * `tidies`, it removes such lists that have none. */
void fs_stop_list_read_abandoned(bool (*is_stopped)(uint32_t process),
                                 bool tidies, struct buf *ret);

#endif
