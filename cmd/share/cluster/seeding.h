/* Makes the first copy of a root in the cluster. */
#ifndef CMD_SHARE_CLUSTER_SEEDING_H
#define CMD_SHARE_CLUSTER_SEEDING_H

#include "cmd/share/cluster/source.h"
#include "cmd/share/owners/owners.h"

/* Whether the cluster lacks the root. On a machine that is confined to it, the
 * source is the mount point, and then counts as missing while it is empty. */
bool seeding_is_due(const struct source *s, size_t root);
/* Copies the local versions of the last scan. If another machine is faster, the
 * result is ST_EXISTS. After ST_TIMEOUT, the source has the mark, and may have
 * a part of the files. It reports to cmd/common/progress.h. */
enum status seeding_run(struct source *s, size_t root, enum share_owners owners,
                        struct fault *reterr) MUST_USE;
/* Removes what seeding_run() has created. If that fails, the source is whole,
 * or has the mark. */
void seeding_undo(const struct source *s, size_t root);

#endif
