/* Lists and kills the processes of a systemd service, without systemd. */
#ifndef CMD_ELECTION_CGROUP_H
#define CMD_ELECTION_CGROUP_H

#include <sys/types.h>

#include "lib/base/buf.h"

/* Appends a pid_t for each process in the cgroup or below it. `group` is a
 * unit's property ControlGroup, which may be empty. */
void cgroup_list(const char *group, struct buf *to);

enum cgroup_spare {
    SPARE_COMMAND, /* the given command and its descendants */
    /* Also each command that has the environment of an ExecStop= or
     * ExecStopPost=, for when systemd cannot be asked which one runs. */
    SPARE_ANY_STOP_COMMAND
};

/* Sends SIGKILL to the listed processes, and returns whether it reached any.
 * `command` may be 0. */
bool cgroup_kill(const struct buf *pids, pid_t command,
                 enum cgroup_spare spare);

#endif
