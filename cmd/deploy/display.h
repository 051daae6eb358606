/* What `keelfs deploy` prints about releases and machines. */
#ifndef CMD_DEPLOY_DISPLAY_H
#define CMD_DEPLOY_DISPLAY_H

#include "cmd/deploy/release.h"
#include "cmd/service/service.h"

enum display_level { SHOW_NOTHING, SHOW_PUBLIC, SHOW_ALL };

/* Returns the number of files that differ, and prints the differences. */
size_t display_difference(const struct release *old, const struct release *new,
                          enum display_level level);
/* Prints the output of `keelfs deploy --status`. `is_own_cluster`: no endpoints
 * were given. */
enum status display_status(struct service *c, bool is_own_cluster,
                           struct fault *reterr) MUST_USE;

#endif
