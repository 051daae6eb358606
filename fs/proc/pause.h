/* Pauses processes without their parents noticing. After a plain SIGSTOP, a
 * shell with job control would go on to its next command.
 *
 * A process is held with ptrace, and has a SIGSTOP pending. So it also stays
 * stopped if this process ends, or may not trace it. */
#ifndef FS_PROC_PAUSE_H
#define FS_PROC_PAUSE_H

#include <stddef.h>
#include <stdint.h>

/* Zeroed, it is empty. None of these functions blocks. */
struct fs_paused {
    struct fs_tracer **all;
    size_t count, capacity;
};

/* Returns false if the process is in the set already, or cannot be signaled. */
bool fs_paused_add(struct fs_paused *p, uint32_t process);
/* The same, but only if the process is stopped: another keelfs process may have
 * paused it. */
bool fs_paused_adopt(struct fs_paused *p, uint32_t process);
/* These two empty the set. The second leaves the processes stopped. */
void fs_paused_resume(struct fs_paused *p);
void fs_paused_abandon(struct fs_paused *p);

bool fs_process_is_stopped(uint32_t process);

#endif
