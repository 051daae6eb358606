/* A service's deployments for the web page, as `deploy --status` finds them. */
#ifndef CMD_SERVER_DEPLOYMENT_VIEW_H
#define CMD_SERVER_DEPLOYMENT_VIEW_H

#include "admin/status/overview_cache.h"
#include "api/view.h"

/* Appends a keelfspb.ViewResponse. `overview` may be NULL. */
enum status deployment_view_write(struct api_view *v,
                                  struct overview_cache *overview,
                                  const char *service, struct buf *to) MUST_USE;

#endif
