/* A member's implementation of struct auth; see auth.c. */
#ifndef NODE_AUTH_H
#define NODE_AUTH_H

#include "node/node_internal.h"

struct node_auth *node_auth_new(struct node *n, int cost);
/* Aborts all calls. They complete with ST_STOPPED in upkeep_stop(), which must
 * be called next. */
void node_auth_stop(struct node_auth *a);
/* Waits for the running password jobs. Accepts NULL. */
void node_auth_free(struct node_auth *a);

#endif
