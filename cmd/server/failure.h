/* What an operator should do when a member cannot start or has stopped. */
#ifndef CMD_SERVER_FAILURE_H
#define CMD_SERVER_FAILURE_H

#include "cmd/server/options/server_options.h"

/* Returns a remedy to append to the text of the fault, or "". */
const char *failure_advice(enum status why, const struct fault *fault);
/* The parts together may not fit in a struct fault. */
void failure_log_start(const struct server_options *o, enum status st,
                       const struct fault *why);

#endif
