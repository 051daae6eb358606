/* Drops the capabilities that a server running as root does not need. */
#ifndef CMD_SERVER_CAPABILITIES_H
#define CMD_SERVER_CAPABILITIES_H

/* Keeps only the capabilities needed for mounts, inotify replays, files and
 * ports. This affects the calling thread, and the threads and children that it
 * starts later. Without CAP_SYS_PTRACE nothing is dropped, because the server
 * can then inspect in /proc only processes whose capabilities are a subset of
 * its own. Dropping any would hide root's processes from it. */
void capabilities_reduce(void);

#endif
