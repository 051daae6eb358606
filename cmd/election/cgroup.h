/* Lists, freezes and kills the processes of a service, without systemd. */
#ifndef CMD_ELECTION_CGROUP_H
#define CMD_ELECTION_CGROUP_H

#include <sys/types.h>

#include "lib/base/buf.h"

/* Appends a pid_t for each process in the cgroup or below it. `group` is a
 * unit's property ControlGroup, which may be empty. */
void cgroup_list(const char *group, struct buf *to);

/* The next two remove commands and their descendants from a list. In this one,
 * `command` may be 0. */
void cgroup_spare_command(struct buf *pids, pid_t command);
/* Recognizes stop commands when systemd cannot be asked which one runs, and
 * returns whether it found any. `requested_ns` is the time of the request to
 * stop, on CLOCK_BOOTTIME, or 0. */
bool cgroup_spare_stop_commands(struct buf *pids, int64_t requested_ns);

/* Sends SIGKILL to the listed processes, and returns whether it reached any. */
bool cgroup_kill(const struct buf *pids);

/* Moves the listed processes into a frozen cgroup below `group`, and returns
 * whether all of them are there. SIGKILL still ends them, but SIGCONT does not
 * wake them. This needs cgroup v2. systemd removes that cgroup with the
 * service's. */
bool cgroup_freeze(const char *group, const struct buf *pids);
void cgroup_thaw(const char *group);

#endif
