/* Finds the user at the other end of a connection from this machine. */
#ifndef LIB_NET_LOCAL_PEER_H
#define LIB_NET_LOCAL_PEER_H

/* Returns true if root, or the user that runs this process, has made the
 * accepted connection: to a unix socket, or from the address that it reached.
 * Returns false if the kernel does not say. */
bool local_peer_is_root(int fd);

#endif
