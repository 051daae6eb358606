/* Checks that a mount shows the cluster of the session. Servers that were
 * created with the same settings have the same cluster ID, so this also
 * compares samples of the two histories. */
#ifndef CMD_HISTORY_MOUNT_CLUSTER_H
#define CMD_HISTORY_MOUNT_CLUSTER_H

#include "cmd/ctl/commands/mount_path.h"

/* Returns true on proof of a difference, and appends "on the mount M of ...,
 * but ENDPOINT ...". A mount that hangs, lags or denies access proves nothing.
 */
bool mount_cluster_differs(const struct mount_path *p, struct buf *ret_why);

#endif
