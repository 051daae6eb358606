/* Lists the steps that install a release into a directory that is in use, and
 * has installer.h apply them or take them back.
 *
 * The list lies in the stage. No path below the directory is resolved through a
 * symbolic link. */
#ifndef CMD_DEPLOY_AGENT_JOURNAL_H
#define CMD_DEPLOY_AGENT_JOURNAL_H

#include "cmd/common/installer.h"
#include "cmd/deploy/release.h"

struct journal {
    struct stage_homes homes; /* `inside` has the directory that is changed */
    int stage;                /* -1 until it is open */
    struct buf steps;
    size_t count;
};

/* Fails if the step is bound to fail, because of a mount or a file's
 * attributes. It changes nothing. */
enum status journal_verify(struct journal *j, enum installer_action action,
                           const struct release_file *f,
                           struct fault *reterr) MUST_USE;

/* Fails if a journal exists. */
enum status journal_begin(struct journal *j, struct fault *reterr) MUST_USE;
/* Prepares a step, and changes nothing yet. It uses the file's uid, gid and
 * labels. */
enum status journal_prepare(struct journal *j, enum installer_action action,
                            const struct release_file *f,
                            struct fault *reterr) MUST_USE;
/* Performs the steps in order, durably. After a failure, undo them.
 */
enum status journal_apply(struct journal *j, struct fault *reterr) MUST_USE;
/* Deletes the journal that an earlier call of journal_begin() has left, if
 * there is one, and first takes its steps back if `undoes` is set. */
enum status journal_end(struct journal *j, bool undoes,
                        struct fault *reterr) MUST_USE;
/* Also closes the homes. The journal stays on disk. */
void journal_close(struct journal *j);

#endif
