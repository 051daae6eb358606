/* Carries out steps on one side of a share, and takes them back, with
 * cmd/common/installer.h. Each root has a stage, in which each step has a slot
 * that is named by its number. */
#ifndef CMD_SHARE_FILES_STAGE_H
#define CMD_SHARE_FILES_STAGE_H

#include "cmd/share/files/side.h"
#include "cmd/share/rules/round.h"
#include "lib/base/fault.h"

/* The name of every stage begins like this, and so is a scratch name. */
#define STAGE_PREFIX ".#keelfs-stage-"

/* Saves the versions that the steps want to keep, below `directory`. */
enum status stage_keep_copies(const struct side *s, const struct steps *steps,
                              const char *directory,
                              struct fault *reterr) MUST_USE;
/* Fills the slots, and changes no shared path. It sets the masks of new paths.
 */
enum status stage_prepare(const struct side *s, struct steps *steps,
                          struct fault *reterr) MUST_USE;
/* Sets each step's result. After a failure, the earlier steps stay done. */
enum status stage_apply(const struct side *s, struct steps *steps,
                        struct fault *reterr) MUST_USE;
/* Takes back what stage_apply() has done, however far that came. It leaves the
 * paths that were changed since, and can be repeated. */
enum status stage_reverse(const struct side *s, const struct steps *steps,
                          struct fault *reterr) MUST_USE;
/* Syncs the directories of the steps' paths. */
enum status stage_sync(const struct side *s, const struct steps *steps,
                       struct fault *reterr) MUST_USE;
void stage_remove(const struct side *s, const struct steps *steps);

#endif
