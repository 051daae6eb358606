/* Lists users from this member's applied state, without waiting for a
 * quorum. */
#ifndef NODE_USERS_H
#define NODE_USERS_H

#include "lib/base/buf.h"

struct node;

/* Appends each user name that begins with `prefix`. The prefix is stripped, and
 * a NUL follows each name. */
void node_list_users(const struct node *n, const char *prefix, struct buf *to);

#endif
