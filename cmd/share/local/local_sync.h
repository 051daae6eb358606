/* Makes the local versions durable that a scan has found.
 *
 * Most programs leave a saved file in the page cache for half a minute. If the
 * ledger named it as a base, and a power cut then emptied it, the damage would
 * count as an edit, and reach all machines. */
#ifndef CMD_SHARE_LOCAL_LOCAL_SYNC_H
#define CMD_SHARE_LOCAL_LOCAL_SYNC_H

#include "cmd/share/files/side.h"
#include "lib/base/fault.h"

/* Syncs each path with `needs_sync` and its directory, and clears that flag. */
enum status local_sync(const struct side *local, struct fault *reterr) MUST_USE;

#endif
