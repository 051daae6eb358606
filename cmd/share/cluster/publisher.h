/* Writes a machine's edits to the mount. */
#ifndef CMD_SHARE_CLUSTER_PUBLISHER_H
#define CMD_SHARE_CLUSTER_PUBLISHER_H

#include "cmd/share/files/stage.h"

/* A child process does the work in the name of the edits' author, so that the
 * history shows that program and person. pause() is called meanwhile, and must
 * wait for a short time. The steps' results are set after a failure too. */
enum status publisher_run(const struct side *source, struct steps *steps,
                          void (*pause)(void *arg), void *arg,
                          struct fault *reterr) MUST_USE;

#endif
