/* The web page's views of locks and deployments, from the code of `keelfs
 * locks` and `keelfs deploy --status`. */
#ifndef CMD_SERVER_VIEWS_H
#define CMD_SERVER_VIEWS_H

#include "admin/status/overview_cache.h"
#include "api/view.h"

/* For api_options.view. `overview` may be NULL. */
enum status views_write(struct api_view *v, struct overview_cache *overview,
                        const char *service, struct buf *to) MUST_USE;

#endif
