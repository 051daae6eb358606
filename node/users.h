/* The users that this member has applied, without waiting for a quorum. */
#ifndef NODE_USERS_H
#define NODE_USERS_H

#include "lib/base/buf.h"

struct node;

/* Appends each user name that has the prefix: without it, and with a NUL. */
void node_list_users(const struct node *n, const char *prefix, struct buf *to);

#endif
