/* `keelfs reporter`, which keelfs-report.service runs. It judges this machine's
 * services as `keelfs status` does, and keeps the result in a file
 * (admin/status/service_report.h) for the member or the mount to pass on. */
#ifndef CMD_STATUS_REPORTER_H
#define CMD_STATUS_REPORTER_H

#include "cmd/flags/args.h"

int ctl_reporter(const struct args *a);

#endif
