/* The frozen cgroups that pause the holders of locks (pause.h). Each is a child
 * of the cgroup that its processes came from, so that they keep their limits
 * and their systemd unit:
 *
 *     /system.slice/cron.service/keelfs-paused-OWNER
 *
 * An extended attribute names the process that will thaw it. Only whoever may
 * change the cgroup can set that. A group is given by its directory. Every
 * function here can block, because the kernel changes cgroups one at a time. */
#ifndef FS_PROC_FREEZER_H
#define FS_PROC_FREEZER_H

#include <stdint.h>

#include "lib/base/buf.h"

/* Sets `ret` to the place of the cgroup v2 tree, or leaves it empty. */
void fs_freezer_find_tree(struct buf *ret);
/* Sets `ret` to the owner's group for the process, and returns whether the
 * process is in or below it. `ret` is empty if there can be no such group. */
bool fs_freezer_find(const struct buf *tree, uint64_t owner, uint32_t process,
                     struct buf *ret);
/* Appends the owner's existing groups to `ret`, each with a NUL. */
void fs_freezer_list(const struct buf *tree, uint64_t owner, struct buf *ret);

/* Creates the group unless it exists, freezes it, and makes this process
 * answerable for it. */
bool fs_freezer_claim(const char *group);
bool fs_freezer_is_frozen(const char *group);
bool fs_freezer_move(const char *group, uint32_t process);
/* Returns a number that changes when a thread enters or leaves the group, or
 * somebody thaws it. */
uint64_t fs_freezer_fingerprint(const char *group);
/* Moves the processes back, which continues them, and removes the group. */
void fs_freezer_thaw(const char *group);
/* Whether the process is in a group of any owner. */
bool fs_freezer_has(uint32_t process);

/* Appends a uint32_t for each process that is frozen although the process that
 * was to thaw it has ended. A reload can cause that for a moment. */
void fs_freezer_list_abandoned(struct buf *ret);
/* Removes such groups if they are empty. */
void fs_freezer_remove_abandoned(void);

#endif
