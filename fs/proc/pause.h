/* Pauses processes. Each is moved into a frozen cgroup (freezer.h). Its parent
 * cannot notice that, SIGCONT does not end it, and a fatal signal still kills.
 * Where no cgroup can be written, the process gets SIGSTOP instead. Either way
 * it stays paused if this process ends.
 *
 * These functions can block for a second, so a mount calls them on a thread
 * (fs/lock/pauser.h). */
#ifndef FS_PROC_PAUSE_H
#define FS_PROC_PAUSE_H

#include <stddef.h>
#include <stdint.h>

#include "fs/proc/stop_list.h"

/* The owner for the descendants of a process. */
#define FS_PAUSED_BY(process) (UINT64_C(1) << 32 | (uint64_t)(process))

/* Zeroed, it is empty. */
struct fs_paused {
    /* Set by the caller. It names the cgroups: a mount's device, which outlasts
     * a reload, or FS_PAUSED_BY(). */
    uint64_t owner;
    bool has_used_signals;

    /* The fields below are private to pause.c. */
    struct fs_paused_process *all;
    size_t count, capacity;
    struct fs_paused_group *groups;
    size_t groups_count, groups_capacity;
    struct fs_stop_list stopped;
};

static inline bool fs_paused_has_any(const struct fs_paused *p)
{
    return p->count + p->groups_count > 0;
}

/* Pauses the processes, which are listed parents first. Returns true if one of
 * them was still running. It may just have forked, so search again then. */
bool fs_paused_add(struct fs_paused *p, const uint32_t *processes,
                   size_t count);
bool fs_paused_has(const struct fs_paused *p, uint32_t process);
/* Whether nothing has changed since the last fs_paused_add(). Others can move,
 * continue or kill a process. */
bool fs_paused_is_intact(const struct fs_paused *p);
/* Takes over what an earlier process of the owner may have paused: all its
 * cgroups, and those of the listed processes that have had SIGSTOP. */
void fs_paused_adopt(struct fs_paused *p, const uint32_t *processes,
                     size_t count);
/* These two empty the set. The second leaves the processes paused, and does not
 * block. */
void fs_paused_resume(struct fs_paused *p);
void fs_paused_abandon(struct fs_paused *p);

/* Whether it is stopped, or frozen for any owner. */
bool fs_process_is_paused(uint32_t process);

/* Appends a uint32_t for each process that is paused although the process that
 * was to continue it has ended. A reload can cause that for a moment. */
void fs_paused_list_abandoned(struct buf *ret);
/* Kills those that are still abandoned some seconds later, and appends them. */
void fs_paused_end_abandoned(struct buf *ret);

#endif
