/* Tells whether the container ends when this process exits. A mount would then
 * stay on the host without a process that serves it. */
#ifndef CMD_COMMON_CONTAINER_H
#define CMD_COMMON_CONTAINER_H

#include <stdbool.h>

/* The image sets this variable to its volume. */
#define CONTAINER_STATE_DIR "KEELFS_STATE_DIR"

/* Returns true if the container was started to run this command: the process is
 * PID 1, or PID 1 is a wrapper such as `tini -- keelfs …`, or an engine started
 * the image in the host's PID namespace. */
bool container_is_main(void);

/* Like container_is_main(), but also true for any child of a container's PID 1,
 * such as a script, unless that is a service manager. Call it at the start,
 * because PID 1 adopts orphans. */
bool container_may_wait(void);

#endif
