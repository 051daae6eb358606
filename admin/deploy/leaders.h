/* Knows who holds the locks below /leaders/, for `keelfs status`. It reads this
 * member's copy of those keys in the background whenever they
 * change. The functions are used like those of survey.h. */
#ifndef ADMIN_DEPLOY_LEADERS_H
#define ADMIN_DEPLOY_LEADERS_H

#include "lib/base/buf.h"
#include "lib/kv/kv.h"
#include "lib/net/loop.h"

struct leaders *leaders_new(struct loop *loop, struct kv *kv);
void leaders_stop(struct leaders *l);
void leaders_free(struct leaders *l);

/* Adds the leaders to a member's report. */
void leaders_describe(const struct leaders *l, struct buf *report);
/* Reads one of them from a report. Returns false after the last one. */
bool leaders_get(const struct buf *report, size_t index, const char **ret_name,
                 const char **ret_machine);

#endif
