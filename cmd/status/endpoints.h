/* Checks the endpoints that the user gave, after a round (cmd/ctl/rounds.h). */
#ifndef CMD_STATUS_ENDPOINTS_H
#define CMD_STATUS_ENDPOINTS_H

#include "admin/status/overview.h"
#include "cmd/ctl/rounds.h"

bool endpoints_include(const struct round_result *p);
/* Adds a problem for each endpoint that fails, unless it is a silent member's,
 * and one if they have several clusters or leaders. */
void endpoints_diagnose(struct overview *o);

#endif
