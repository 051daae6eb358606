/* Installs files into a directory that is in use, and can undo that, even after
 * a crash or on a full disk.
 *
 * The new files, the replaced files and the list of steps lie in a private
 * directory `name` inside the directory `home`, on the mount of `top`. Each
 * file is replaced by rename, and gets a new mtime, also when it is restored.
 * No path below `top` is resolved through a symbolic link. */
#ifndef CMD_DEPLOY_AGENT_JOURNAL_H
#define CMD_DEPLOY_AGENT_JOURNAL_H

#include "cmd/deploy/release.h"

enum journal_action {
    JOURNAL_ADD = 'A',
    JOURNAL_REPLACE = 'R', /* not for directories */
    JOURNAL_REMOVE = 'X',  /* a directory stays unless it is empty */
    JOURNAL_PROTECT = 'P'  /* sets a directory's owner and mode */
};

struct journal {
    int top, home; /* borrowed; may be open with O_PATH */
    const char *name;

    /* The fields below are private to journal.c. */
    int work;
    struct buf steps;
    size_t count;
};

/* Fails if the step is bound to fail, because of a mount or a file's
 * attributes. It needs only `top`, and changes nothing. */
enum status journal_verify(struct journal *j, enum journal_action action,
                           const struct release_file *f,
                           struct fault *reterr) MUST_USE;

/* Call journal_end() even after a failure. Fails if a journal exists. */
enum status journal_begin(struct journal *j, struct fault *reterr) MUST_USE;
/* Prepares a step, and changes nothing yet. It uses the file's uid, gid and
 * labels. */
enum status journal_prepare(struct journal *j, enum journal_action action,
                            const struct release_file *f,
                            struct fault *reterr) MUST_USE;
/* Performs the steps in order, durably. After a failure, call journal_undo().
 */
enum status journal_apply(struct journal *j, struct fault *reterr) MUST_USE;
/* Frees memory. The journal stays on disk until one of the next two calls. */
void journal_end(struct journal *j);

/* These need only `top`, `home` and `name`, and succeed if there is no journal.
 */
enum status journal_undo(const struct journal *j,
                         struct fault *reterr) MUST_USE;
enum status journal_discard(const struct journal *j,
                            struct fault *reterr) MUST_USE;

#endif
