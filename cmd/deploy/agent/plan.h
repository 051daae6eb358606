/* Decides what a release changes on this machine. It compares three trees in
 * memory, and does not access the disk. */
#ifndef CMD_DEPLOY_AGENT_PLAN_H
#define CMD_DEPLOY_AGENT_PLAN_H

#include "cmd/deploy/agent/journal.h"
#include "cmd/local/agent_settings.h"

struct plan {
    const struct agent_settings *settings;
    /* The installed release as it was deployed; empty if there is none. */
    struct release base;
    /* The files on disk; empty if they could not be read. */
    struct release found;
    struct release next; /* the release to install */
    /* The files from before the releases replaced them (originals.h), and those
     * of them that were added to `next`. */
    struct release originals, restored;
};
void plan_fini(struct plan *p);
/* For `install: files`. Gives the files of `next` the owners, modes and labels
 * that they get on this machine. Call it once, when the trees are read. */
void plan_localize(struct plan *p);

/* These write one line of printable text, which is "" if there is nothing to
 * say. The first names what `next` changes, and the second names the files that
 * differ from `base`. */
void plan_describe(const struct plan *p, char *ret, size_t size);
void plan_describe_drift(const struct plan *p, char *ret, size_t size);

/* For `install: files`. Fails if an owner is unknown here, or if the release
 * would destroy a private key that no release has installed. */
enum status plan_check(const struct plan *p, bool replaces_keys,
                       struct fault *reterr) MUST_USE;
/* For `install: link`. Fails if the release would remove a private file, or
 * replace a private key, that no release has installed. */
enum status plan_check_own_files(const struct plan *p,
                                 struct fault *reterr) MUST_USE;
/* Fails if the release would let more users read a private file. */
enum status plan_check_readers(const struct plan *p,
                               struct fault *reterr) MUST_USE;

/* Call release_fini() on *ret even after a failure of these three. */
/* Returns the files that are removed, or are replaced although no release has
 * them. */
enum status plan_losses(const struct plan *p, struct release *ret,
                        struct fault *reterr) MUST_USE;
/* Returns the files that `next` begins to manage. */
enum status plan_takeovers(const struct plan *p, struct release *ret,
                           struct fault *reterr) MUST_USE;
/* Returns the tree as it will be after the installation. */
enum status plan_result(const struct plan *p, struct release *ret,
                        struct fault *reterr) MUST_USE;

/* Calls `step` for each step that turns `found` into that tree. */
typedef enum status plan_step(struct journal *j, enum installer_action action,
                              const struct release_file *f,
                              struct fault *reterr);
enum status plan_each_step(const struct plan *p, plan_step *step,
                           struct journal *j, struct fault *reterr) MUST_USE;

#endif
