/* Copies the log of a volume's mount into the driver's, under the pod's name.
 */
#ifndef CMD_CSI_MOUNT_LOG_H
#define CMD_CSI_MOUNT_LOG_H

#include "lib/net/loop.h"

struct mount_log {
    int input;          /* for the mount's standard error */
    struct fault error; /* the last error; the owner may clear it */

    /* The fields below are private to mount_log.c. */
    int output;
    struct loop_poll *poll; /* NULL while closed */
    const char *pod;
    size_t size;
    char line[1024];
};

/* Borrows `pod`. */
enum status mount_log_open(struct mount_log *l, struct loop *loop,
                           const char *pod, struct fault *reterr) MUST_USE;
/* Reads what the mount has written so far. */
void mount_log_read(struct mount_log *l);
void mount_log_close(struct mount_log *l); /* accepts a zeroed struct */

#endif
