/* Explains why a member has no leader. */
#ifndef NODE_ISOLATION_H
#define NODE_ISOLATION_H

#include "lib/base/buf.h"

struct node;

/* Appends a line for .keelfs/health if this member has no leader while a
 * certificate keeps it from connecting to another member. */
void node_explain_isolation(struct node *n, struct buf *to);

#endif
