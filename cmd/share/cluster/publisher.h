/* Writes a machine's edits to the mount. */
#ifndef CMD_SHARE_CLUSTER_PUBLISHER_H
#define CMD_SHARE_CLUSTER_PUBLISHER_H

#include "cmd/share/cluster/source.h"
#include "cmd/share/rules/parts.h"

/* A child process does the work in the name of the edits' author, so that the
 * history shows that program and person. pause() is called meanwhile, and must
 * wait for a short time. *reterr is set for PART_FAILED. It updates
 * source->needs_small_parts. */
enum part_result publisher_run(struct source *source, const struct part *part,
                               void (*pause)(void *arg), void *arg,
                               struct fault *reterr) MUST_USE;

#endif
