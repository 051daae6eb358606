/* With `install: files`: the files that the machine had before releases took
 * them over. Going back to a release from before such a file restores it.
 *
 * STATE/originals is the tree of those files. STATE/history has a line for each
 * release that the machine has left, and one for each path that it began to
 * manage. The newest lines come first, so their order tells whether a release
 * is from before a file. */
#ifndef CMD_DEPLOY_AGENT_ORIGINALS_H
#define CMD_DEPLOY_AGENT_ORIGINALS_H

#include "cmd/deploy/agent/installation.h"
#include "cmd/deploy/agent/plan.h"

/* Reads p->originals, and adds those that `release` restores to p->next and
 * p->restored. `top` is the directory in use. */
enum status originals_restore(const struct installation *i, int top,
                              const char *release, struct plan *p,
                              struct fault *reterr) MUST_USE;
/* Durably keeps the files that the plan takes over. Call it before a switch. */
enum status originals_keep(const struct installation *i, const struct plan *p,
                           struct fault *reterr) MUST_USE;
/* Deletes the originals of paths that `installed` lacks, and that have a file
 * of the machine's own again. */
void originals_prune(const struct installation *i, int top,
                     const struct release *installed);

#endif
