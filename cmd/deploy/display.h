/* What `keelfs deploy` prints about releases and machines. */
#ifndef CMD_DEPLOY_DISPLAY_H
#define CMD_DEPLOY_DISPLAY_H

#include "cmd/deploy/release.h"
#include "cmd/deploy/service.h"

/* Returns the number of files that differ. If `prints` is true, also prints
 * each difference. */
size_t display_difference(const struct release *old, const struct release *new,
                          bool prints);
/* Prints the output of `keelfs deploy --status`. */
enum status display_status(struct service *c, struct fault *reterr) MUST_USE;

#endif
