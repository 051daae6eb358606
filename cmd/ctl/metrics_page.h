/* Reads a member's /metrics page. */
#ifndef CMD_CTL_METRICS_PAGE_H
#define CMD_CTL_METRICS_PAGE_H

#include "lib/base/bytes.h"

/* Returns the sum of a metric's samples that have this label, or of all its
 * samples if `label` is NULL. Returns NAN if there are none. The page must be
 * followed by a NUL. */
double page_number(struct bytes page, const char *name, const char *label);

#endif
