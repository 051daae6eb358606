/* The state and the problems of the services that keelfs-leader@ elects. */
#ifndef ADMIN_STATUS_ELECTED_SERVICES_H
#define ADMIN_STATUS_ELECTED_SERVICES_H

#include "admin/deploy/leaders.h"
#include "admin/status/overview.h"

/* Reads a lock below /leaders/ from the most current report, preferably one
 * that lists standbys. Returns false after the last lock. */
bool elected_services_get(const struct overview *o, size_t index,
                          struct leaders_lock *ret);
/* Turns the failures in the most current report into problems. */
void elected_services_diagnose(struct overview *o);

#endif
