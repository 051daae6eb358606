/* Changes the files that the service reads, with either value of the setting
 * `install`: by switching a link (installation.h), or in place (journal.h). */
#ifndef CMD_DEPLOY_AGENT_SWITCHOVER_H
#define CMD_DEPLOY_AGENT_SWITCHOVER_H

#include "cmd/deploy/agent/installation.h"
#include "cmd/deploy/agent/plan.h"

/* For `install: files`: writes a copy of the target as it will be, for the
 * `check` command, and returns its path. It changes p->found. */
enum status switchover_preview(const struct installation *i, struct plan *p,
                               char ret[PATH_MAX],
                               struct fault *reterr) MUST_USE;
void switchover_end_preview(const struct installation *i);

/* Saves copies of local changes, writes `after_crash` as the state file, and
 * installs the release. *ret_has_switched is false if the service already has
 * these files. After a failure, call switchover_back(). */
enum status switchover_forward(struct installation *i, const char *release,
                               bool replaces_keys,
                               struct local_record after_crash,
                               bool *ret_has_switched,
                               struct fault *reterr) MUST_USE;
/* Restores the confirmed release, which needs no free space. Sets
 * i->record.needs_reload if the service may have read other files. */
enum status switchover_back(struct installation *i,
                            struct fault *reterr) MUST_USE;
/* Deletes what was kept for going back. Call it after the confirmation. */
enum status switchover_finish(struct installation *i,
                              struct fault *reterr) MUST_USE;

/* For `install: files`. Fails if one of the plan's files cannot be changed. */
enum status switchover_verify(const struct installation *i,
                              const struct plan *p,
                              struct fault *reterr) MUST_USE;

#endif
