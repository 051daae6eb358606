/* A share may have its service's own unit and drop-ins. systemd reads those
 * only for a `daemon-reload`, and a daemon gets them only when it starts. */
#ifndef CMD_SHARE_SERVICE_UNIT_FILES_H
#define CMD_SHARE_SERVICE_UNIT_FILES_H

#include "cmd/local/units.h"
#include "cmd/share/rules/ledger.h"

/* Sets *ret to the paths that define these daemons and overlap a root of the
 * share, without links and each with a NUL. A directory stands for all files in
 * it, so that a new drop-in counts too. */
void unit_files_find(const struct units *daemons, const struct ledger *l,
                     struct buf *ret);

#endif
