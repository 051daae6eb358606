/* The problems of the services that keelfs-leader@ elects. */
#ifndef ADMIN_STATUS_ELECTED_SERVICES_H
#define ADMIN_STATUS_ELECTED_SERVICES_H

#include "admin/status/overview.h"

/* Turns the failures in the most current report into problems. */
void elected_services_diagnose(struct overview *o);

#endif
