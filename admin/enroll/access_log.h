/* Decides what the access log records of the enrollment port. */
#ifndef ADMIN_ENROLL_ACCESS_LOG_H
#define ADMIN_ENROLL_ACCESS_LOG_H

#include "admin/enroll/agent.h"

/* Call it on the event loop. `local_user` is this member's user if the caller
 * has this member's key, and otherwise NULL. */
void operation_record(const struct operation *op, enum status st,
                      const char *address, const char *local_user);

#endif
