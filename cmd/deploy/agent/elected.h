/* Notices that a release has ended a service that keelfs-leader@ elects. The
 * `health` command cannot, because the machine is then an ordinary standby. */
#ifndef CMD_DEPLOY_AGENT_ELECTED_H
#define CMD_DEPLOY_AGENT_ELECTED_H

#include <stdint.h>

#include "cmd/local/units.h"
#include "lib/base/fault.h"

/* Fails if an elected service has made this machine hand over since `since_ns`
 * of loop_now_ns(). A service counts if it has the deployment's name, is one of
 * the daemons, or if the `health` command names its directory below /run. */
enum status elected_check(const char *name, const char *health,
                          const struct units *daemons, int64_t since_ns,
                          struct fault *reterr) MUST_USE;

#endif
