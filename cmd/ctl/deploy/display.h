/* What `keelfs deploy` prints about releases and machines. */
#ifndef CMD_CTL_DEPLOY_DISPLAY_H
#define CMD_CTL_DEPLOY_DISPLAY_H

#include "cmd/ctl/deploy/release.h"
#include "cmd/ctl/deploy/service.h"

/* Returns the number of files that differ. With `prints`, shows each. */
size_t display_difference(const struct release *old, const struct release *new,
                          bool prints);
/* The output of --status. */
enum status display_status(struct service *c, struct fault *reterr) MUST_USE;

#endif
