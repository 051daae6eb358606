/* Reads the inputs of a plan from the disk. For that, the agent keeps the
 * archives of the installed release and of the next one. */
#ifndef CMD_DEPLOY_AGENT_INSPECTION_H
#define CMD_DEPLOY_AGENT_INSPECTION_H

#include "cmd/deploy/agent/installation.h"
#include "cmd/deploy/agent/plan.h"

bool inspection_has_archive(const struct installation *i, const char *release);
/* Stores an archive, and deletes all others except those of the confirmed and
 * the installed release, and `keep`. */
enum status inspection_store(const struct installation *i, const char *release,
                             struct bytes archive, const char *keep,
                             struct fault *reterr) MUST_USE;

/* Opens the directory that holds the files in use, with O_PATH. */
enum status inspection_open(const struct installation *i, int *ret,
                            struct fault *reterr) MUST_USE;
/* Reads the plan for installing `release`. With `install: files`, ret->found
 * has only the paths of the two releases. Call plan_fini() even after a
 * failure. */
enum status inspection_plan(const struct installation *i, const char *release,
                            struct plan *ret, struct fault *reterr) MUST_USE;
/* Lets the first release decide whether a path that did not exist is a file. */
enum status inspection_reshape(struct installation *i, const char *release,
                               struct fault *reterr) MUST_USE;
/* Calls originals_prune() for the installed release. */
void inspection_prune(const struct installation *i);
/* Makes p->found hold all the directory's files. */
enum status inspection_widen(const struct installation *i, struct plan *p,
                             struct fault *reterr) MUST_USE;

#endif
