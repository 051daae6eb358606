/* Starts this program as a service manager would (sd_listen_fds(3)). */
#ifndef CMD_CSI_SPAWN_H
#define CMD_CSI_SPAWN_H

#include <sys/types.h>

#include "cmd/csi/descriptors.h"

struct spawn_options {
    const char *const *arguments; /* after the program's name; ends in NULL */
    const char *notify_socket;
    int64_t watchdog_ns;
    const struct descriptors *stored;
    int log; /* becomes standard error */
};

/* The child is killed when this process ends, so that two processes never serve
 * one mount (cmd-K1). Returns -1 with errno set on failure. */
pid_t spawn_keelfs(const struct spawn_options *o);

#endif
