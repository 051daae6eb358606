/* Notices when the installed files are changed on this machine. */
#ifndef CMD_DEPLOY_AGENT_DRIFT_H
#define CMD_DEPLOY_AGENT_DRIFT_H

#include "cmd/deploy/agent/installation.h"
#include "lib/net/loop.h"

struct drift {
    char text[REPORT_DRIFT_SIZE]; /* names the files; "" if none has changed */
    /* When to call drift_scan(). A change of a file lowers it, and stops the
     * loop. */
    int64_t due_ns;

    /* The fields below are private to drift.c. */
    struct loop *loop;
    struct loop_poll *poll;
    int fd, newest_watch;
    int64_t earliest_ns;
};

void drift_init(struct drift *d, struct loop *loop);
void drift_fini(struct drift *d);
/* Compares the files with the installed release. */
void drift_scan(struct drift *d, const struct installation *i);

#endif
