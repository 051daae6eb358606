/* Drops the capabilities that a server running as root does not need. */
#ifndef CMD_SERVER_CAPABILITIES_H
#define CMD_SERVER_CAPABILITIES_H

/* Keeps only the capabilities needed for mounts, replays, files and ports. It
 * affects this thread, and the threads and children that it starts later. It
 * does nothing without CAP_SYS_PTRACE: /proc then shows the server only those
 * processes whose capabilities are a subset of its own. */
void capabilities_reduce(void);

#endif
