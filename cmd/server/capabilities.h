/* What a server that runs as root keeps of root's rights. */
#ifndef CMD_SERVER_CAPABILITIES_H
#define CMD_SERVER_CAPABILITIES_H

/* Gives up what neither mounts, nor replays on them, nor files and ports need,
 * for this thread, those that it begins from now on, and its children.  Nothing
 * where there is little to give up: /proc shows a process only to who has all
 * that it has, or CAP_SYS_PTRACE. */
void capabilities_reduce(void);

#endif
