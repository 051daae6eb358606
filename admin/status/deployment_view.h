/* A service's deployments for the web page, as `deploy --status` finds them. */
#ifndef ADMIN_STATUS_DEPLOYMENT_VIEW_H
#define ADMIN_STATUS_DEPLOYMENT_VIEW_H

#include "admin/status/deployment.h"
#include "admin/status/view_reader.h"

/* Call deployment_fini() even after a failure. */
enum status deployment_view_read(struct view_reader from, const char *service,
                                 struct deployment *ret) MUST_USE;
/* Appends a keelfspb.ViewResponse. */
void deployment_view_write(const struct deployment *d, struct buf *to);

#endif
