/* Things that run out or stall without an error: join tokens, prefix quotas,
 * the space for users, a CA rotation, and a standby's copying. Each member
 * checks its own copy of the store, and names them in its report. */
#ifndef ADMIN_STATUS_EXHAUSTION_H
#define ADMIN_STATUS_EXHAUSTION_H

#include "admin/status/overview.h"
#include "lib/net/loop.h"

struct node;

struct exhaustion *exhaustion_new(struct loop *loop, struct node *node);
/* Call it before node_stop(). */
void exhaustion_free(struct exhaustion *e);

/* Adds the findings to the report of the member with the machine ID `id`. */
void exhaustion_describe(const struct exhaustion *e, const char *id,
                         struct buf *report);
/* Turns the findings of the most current report into problems. */
void exhaustion_diagnose(struct overview *o);

#endif
