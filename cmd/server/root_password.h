/* ETCD_ROOT_PASSWORD, with which Bitnami's etcd image enables authentication.
 * The image honours it for a store that has never had a key. The client ports
 * stay closed until then, so an interrupted attempt is repeated at the next
 * start. Several members may make the attempt at once. */
#ifndef CMD_SERVER_ROOT_PASSWORD_H
#define CMD_SERVER_ROOT_PASSWORD_H

#include "node/node.h"

#define ROOT_PASSWORD "ETCD_ROOT_PASSWORD"

struct root_password;

/* Returns true if this module reads the environment variable. */
bool root_password_reads(const char *variable);

/* Sets *ret to NULL if there is nothing to wait for. */
enum status root_password_new(struct loop *loop, struct node *node,
                              struct root_password **ret,
                              struct fault *reterr) MUST_USE;
/* Call it once the node is ready. Returns true if clients may be served, as for
 * NULL. Otherwise on_done() follows, and the next call returns true. */
bool root_password_apply(struct root_password *p, void (*on_done)(void *arg),
                         void *arg);
/* Call it after node_stop(). Accepts NULL. */
void root_password_free(struct root_password *p);

#endif
