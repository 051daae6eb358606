/* One deployment, from the upload to the last machine's confirmation. Progress
 * goes to standard output. */
#ifndef CMD_DEPLOY_ROLLOUT_H
#define CMD_DEPLOY_ROLLOUT_H

#include "cmd/service/service.h"

/* Deploys the release. `a` holds the flags of `keelfs deploy`. Returns ST_OK
 * only if every machine has confirmed the release or, with --dry-run, has
 * checked it. For any other status, the reason has been printed to standard
 * error. ST_BUSY means that the deployment could not begin, and that a retry
 * may succeed. */
enum status rollout_run(struct service *c, const struct args *a,
                        const char *release, struct bytes archive,
                        const char *message) MUST_USE;

#endif
