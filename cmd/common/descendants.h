/* Finds and kills all processes that a command has started, including those
 * that have left its process group or session. The caller is a subreaper. */
#ifndef CMD_COMMON_DESCENDANTS_H
#define CMD_COMMON_DESCENDANTS_H

#include <sys/types.h>

struct descendant {
    pid_t pid, parent;
    bool is_zombie, ignores_sigterm;
    char name[16];
};

/* Lists this process's descendants, parents first. The caller frees *ret. */
size_t descendants_list(struct descendant **ret);
/* Prints a line with `text` and the living descendants other than `except`, if
 * there are any and standard error would not block. */
void descendants_report(const char *text, pid_t except);
/* The same for the descendants that this process may not signal. */
void descendants_report_foreign(const char *text);
/* Reaps children, and sends SIGKILL to the remaining descendants. Returns true
 * if there were none. */
bool descendants_kill_own(void);
/* Pauses the descendants other than `except` (fs/proc/pause.h). Call it
 * regularly, because others may continue them. */
void descendants_pause(pid_t except);
/* Continues those that descendants_pause() has paused. */
void descendants_resume(void);
/* Removes the cgroups of a child that was killed during descendants_pause(). */
void descendants_clean_up_after(pid_t child);

/* Call this in prepare() of a child whose orphan_signal is SIGTERM. It forks,
 * and returns only in the new process. The caller stays as its supervisor, and
 * ends with its status. At SIGTERM, the supervisor kills all its descendants.
 * Processes that a finished command leaves behind keep running. */
void descendants_supervise(void);
/* Makes a supervisor kill its descendants, and reaps it. This waits only
 * briefly, because a process may be stuck in the kernel. */
void descendants_kill(pid_t supervisor);

#endif
