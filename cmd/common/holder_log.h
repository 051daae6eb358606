/* The holders of file locks that were paused or killed on this machine, for
 * `keelfs status` and `keelfs locks`. The cluster cannot be told, since the
 * machine is cut off. They are lines in a file of the state directory:
 *
 *     UNIX-TIME paused|ended PROCESS PATH */
#ifndef CMD_COMMON_HOLDER_LOG_H
#define CMD_COMMON_HOLDER_LOG_H

#include <stdint.h>

#include "lib/base/buf.h"

/* Also writes a line to the log. `path` is relative to the mount, and has no
 * control characters. */
void holder_log_add(const char *mount, const char *path, uint32_t process,
                    bool is_ended);
/* Logs, once, that holders are paused with SIGSTOP and what that costs. */
void holder_log_warn_of_signals(void);
/* Begins to kill, on a thread, the processes that an earlier keelfs process has
 * left paused. Only the first call does anything. */
void holder_log_end_abandoned(void);

struct logged_holder {
    int64_t age_s;
    bool is_ended;
    uint32_t process;
    char path[512];
};
/* Appends a struct logged_holder for each process that is paused now, and for
 * those that were killed within a day. */
void holder_log_read(const char *state_dir, struct buf *to);
/* Appends "process 5, process 8" for those that a keelfs process has left
 * paused when it died, as far as the caller may kill them. Returns false if
 * there are none. */
bool holder_log_name_abandoned(struct buf *to);

#endif
