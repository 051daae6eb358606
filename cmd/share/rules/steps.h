/* The steps of an installation or a publication, in an order that is safe on
 * either side. This module does no I/O. */
#ifndef CMD_SHARE_RULES_STEPS_H
#define CMD_SHARE_RULES_STEPS_H

#include "cmd/share/rules/ledger.h"

enum step_result {
    STEP_SKIPPED, /* the path has changed meanwhile, or is open for writing */
    STEP_DONE,
    STEP_OCCUPIED /* the directory to remove has files that are not shared */
};

/* Replaces one version of a path by another. If `from` or `to` is a directory,
 * the other one is a directory too, or missing, except after
 * steps_add_atomic(). */
struct step {
    const char *key;
    struct entry from, to;
    bool keeps_copy;                /* of `from`, before anything is replaced */
    const struct versions *earlier; /* for a published file; may be NULL */
    uint64_t closure;               /* for a published path; see acl_masks.h */
    enum step_result result;
};

/* In the order in which they can be carried out. */
struct steps {
    struct step *all;
    size_t count, capacity;
};

/* Adds one step, or two if only one of the versions is a directory, or if a
 * directory both loses and gains rights. */
void steps_add(struct steps *to, struct share_path *p, const struct entry *from,
               const struct entry *now);
/* The same for a transaction, in which one step can replace a directory by a
 * file, or the reverse. */
void steps_add_atomic(struct steps *to, struct share_path *p,
                      const struct entry *from, const struct entry *now);
void steps_sort(struct steps *steps);

#endif
