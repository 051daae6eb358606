/* The links in /proc/PID/fd would say which descriptors are of inotify or
 * fanotify, but wait for a process in execve().  So every fdinfo is read. */

#include "fs/proc/watchers.h"

#include <linux/kcmp.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "fs/proc/procfs.h"

#define MARKS_PER_FILE 8 /* reading these costs as much as another file */

/* Charges for one file. Returns true if the budget does not allow it. */
static bool exceeds(size_t *budget)
{
    if (*budget == 0) {
        return true;
    }
    --*budget;
    return false;
}

static bool thread_watches(uint32_t thread, dev_t device, size_t *budget)
{
    struct fs_proc fds = fs_proc_open(thread, "fd");
    bool found = fs_proc_failed(&fds, thread) || exceeds(budget);
    size_t marks = 0;
    for (uint32_t fd; !found && fs_proc_next_id(&fds, &fd);) {
        struct fs_proc info = fs_proc_open_fdinfo(thread, fd);
        for (struct fs_mark m; !found && fs_proc_next_mark(&info, &m);) {
            found = m.device == device || m.device == 0 ||
                    (++marks % MARKS_PER_FILE == 0 && exceeds(budget));
        }
        found = found || fs_proc_failed(&info, thread) || exceeds(budget);
        fs_proc_close(&info);
    }
    fs_proc_close(&fds);
    return found;
}

/* A thread may have a table of descriptors of its own. */
static bool process_watches(uint32_t process, dev_t device, size_t *budget)
{
    struct fs_proc threads = fs_proc_open(process, "task");
    bool found = thread_watches(process, device, budget);
    for (uint32_t id; !found && fs_proc_next_id(&threads, &id);) {
        const bool has_own_table =
            id != process &&
            syscall(SYS_kcmp, process, id, KCMP_FILES, 0, 0) != 0;
        found = has_own_table ? thread_watches(id, device, budget)
                              : exceeds(budget);
    }
    fs_proc_close(&threads);
    return found;
}

bool fs_watchers_exist(dev_t device, size_t *budget)
{
    struct fs_proc all = fs_proc_open(0, "");
    bool found = device == 0 || all.error != 0 || !fs_proc_shows_all();
    for (uint32_t id; !found && fs_proc_next_id(&all, &id);) {
        found = process_watches(id, device, budget);
    }
    fs_proc_close(&all);
    return found;
}
