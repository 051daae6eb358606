/* Does for one keelfs process what systemd would: it stores the descriptors of
 * its mounts, restarts it, and kills it if it hangs. The keeper has a copy of
 * the descriptors, so the mounts survive the supervisor too.
 *
 *   FETCHING --> WAITING --> STARTING --> READY
 *                   ^------ exit --+---------+
 *
 *   after supervisor_stop():  the process exits --> LEAVING --> on_stopped() */
#ifndef CMD_CSI_SUPERVISOR_H
#define CMD_CSI_SUPERVISOR_H

#include "cmd/csi/descriptors.h"
#include "lib/net/loop.h"

struct supervisor;

/* The pointers are borrowed for the supervisor's life. The callbacks are never
 * called from within a function below, except supervisor_reap(). */
struct supervisor_options {
    const char *name; /* under which the keeper has the descriptors */
    const char *const *arguments;
    struct sockaddr_un keeper, notify;
    int log; /* the process's standard error */
    /* The descriptors are closed when starts have failed for this long, and a
     * process that does not stop within this time is killed. One that hangs is
     * killed after half of it. */
    int64_t timeout_ns;
    int64_t start_ns; /* limits a start; 0: no limit */

    /* Called before a start for which no mount waits. May be NULL. */
    void (*on_new_mount)(void *arg);
    void (*on_ready)(void *arg); /* may be NULL */
    /* Called with the value of MOUNT_ACCESS. May be NULL. */
    void (*on_access)(void *arg, const char *result);
    /* Called with the status of wait(2) whenever the process has exited. It is
     * restarted unless the supervisor is stopped. */
    void (*on_exit)(void *arg, int status);
    void (*on_stopped)(void *arg); /* must free the supervisor */
    void *arg;
};

enum status supervisor_new(struct loop *loop,
                           const struct supervisor_options *o,
                           struct supervisor **ret,
                           struct fault *reterr) MUST_USE;
void supervisor_free(struct supervisor *s);

bool supervisor_is_ready(const struct supervisor *s);
/* Ends the pause before the next start, if there is one. */
void supervisor_hurry(struct supervisor *s);
void supervisor_signal(const struct supervisor *s, int signal);

enum supervisor_goal {
    SUPERVISOR_RUN,
    SUPERVISOR_LEAVE, /* the mounts wait at the keeper for the next process */
    SUPERVISOR_UNMOUNT
};
/* A goal is ignored if it does not come later in that list. */
void supervisor_stop(struct supervisor *s, enum supervisor_goal goal);

/* Collects all exited children of this process. Call it on SIGCHLD. */
void supervisor_reap(void);

#endif
