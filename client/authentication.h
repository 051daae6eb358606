/* Whether the cluster has authentication. A client certificate does not show
 * that, because a member may require one for TLS alone. */
#ifndef CLIENT_AUTHENTICATION_H
#define CLIENT_AUTHENTICATION_H

struct client;

/* Returns what the member's last status said. Returns `guess` before the first
 * one, if the status is denied, and for stock etcd. */
bool client_sees_authentication(const struct client *c, bool guess);

#endif
