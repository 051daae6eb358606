/* Finds the user at the other end of a TCP connection within this machine. */
#ifndef CMD_CTL_UI_SOCKET_OWNER_H
#define CMD_CTL_UI_SOCKET_OWNER_H

#include <sys/types.h>

/* `fd` is an accepted IPv4 socket. Returns false if no process in this network
 * namespace has the other end open. */
bool socket_owner(int fd, uid_t *ret);

#endif
