/* Keeps count of the machines whose deployment agents have a problem, for
 * `keelfs status` and the metrics. It reads this member's copy of the keys
 * below /deploy/ in the background whenever they change. */
#ifndef ADMIN_DEPLOY_SURVEY_H
#define ADMIN_DEPLOY_SURVEY_H

#include "lib/base/buf.h"
#include "lib/kv/kv.h"
#include "lib/net/loop.h"

struct survey;

/* Call survey_stop() before the keystore stops, and survey_free() after that.
 * Both accept NULL. */
struct survey *survey_new(struct loop *loop, struct kv *kv);
void survey_stop(struct survey *s);
void survey_free(struct survey *s);

/* Sets the fields deploy_behind, deploy_drifted and deploy_unhealthy of a
 * member's report, if any machine has that problem. Each names some machines,
 * and a field with the suffix _service names the first one's service. Also adds
 * the fields of leaders.h. */
void survey_describe(const struct survey *s, struct buf *fields);
void survey_metrics(const struct survey *s, struct buf *to);

#endif
