/* Removes the records of machines that have left the cluster or were removed.
 * Such a record would keep a package's change local for ever, because that
 * machine never gets the package. Its failed edit would be reported for ever.
 */
#ifndef CMD_SHARE_CLUSTER_DEPARTED_H
#define CMD_SHARE_CLUSTER_DEPARTED_H

#include "cmd/share/cluster/trial_attrs.h"

/* Asks the members, and blocks for that. It does nothing in a cluster without a
 * list of machines. Returns whether it has removed a record.
 *
 * A machine that mounts with a plain certificate is in no list either, and
 * writes its record again. So each one's is removed only once: `dropped` has
 * those names, separated by commas. */
bool departed_drop_records(const struct trial_attrs *attrs,
                           struct buf *dropped);

#endif
