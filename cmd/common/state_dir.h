/* The directory on this machine in which a process with mounts leaves what an
 * administrator must see: a member's data directory, or that of
 * machine_mount_state(). It is written on another thread, because its disk may
 * be slow. */
#ifndef CMD_COMMON_STATE_DIR_H
#define CMD_COMMON_STATE_DIR_H

#include "lib/base/list.h"

#define STATE_UNSAVED "unsaved"      /* see cmd/server/unsaved.h */
#define STATE_HOLDERS "lock-holders" /* see holder_log.h */

/* The directory is created when it is first needed. Call this once. */
void state_dir_use(const char *path);
/* Returns "" if this process has none. */
const char *state_dir_path(void);

struct state_job {
    struct list link;
    bool creates; /* the directory, if it is missing */
    /* `directory` is a descriptor, or -1 with errno set. This frees the job. */
    void (*run)(struct state_job *job, int directory);
};
/* The jobs run in order. */
void state_dir_run(struct state_job *job);
/* Before the process ends, waits for the jobs, but not for a stalled disk. */
void state_dir_finish(void);

#endif
