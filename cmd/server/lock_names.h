/* Finds the present names of locked files that have been moved. */
#ifndef CMD_SERVER_LOCK_NAMES_H
#define CMD_SERVER_LOCK_NAMES_H

#include "admin/status/lock_claims.h"
#include "api/view.h"

/* Renames the claims on those files, or else sets has_former_name. */
enum status lock_names_update(struct api_view *v,
                              struct lock_claims *l) MUST_USE;

#endif
