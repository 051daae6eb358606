/* Publishes an edit so that no machine installs half of it. This module does no
 * I/O.
 *
 * An edit is one transaction if the cluster accepts that. Otherwise it is
 * published in *parts*. The first one also creates the *mark*, a key with the
 * publisher's name, and the last one removes it. While there is a mark, the
 * other machines neither install nor publish. Each part requires the mark that
 * its publisher expects, so a machine that was overruled writes no more.
 *
 * If the publisher stops, it finishes when it returns. If it never does,
 * --publish on another machine takes the mark over, and puts that machine's
 * files back. */
#ifndef CMD_SHARE_RULES_PARTS_H
#define CMD_SHARE_RULES_PARTS_H

#include "cmd/share/rules/rules.h"
#include "cmd/share/rules/steps.h"

struct part {
    struct steps steps; /* borrowed; a part without any only ends the mark */
    const struct steps *edit; /* the steps of all parts */
    /* The machines that the mark names before and after it; "" for no mark. */
    const char *old_mark, *new_mark;
};

enum part_result {
    PART_PUBLISHED,
    PART_OUTDATED,  /* a path or the mark has changed, so nothing was written */
    PART_TOO_LARGE, /* nothing was written; never for a single step */
    PART_FAILED     /* it may have been written */
};

struct share_world;
/* Returns the result of the last part that it has tried. Only a complete edit
 * moves the bases. */
enum part_result parts_publish(struct share_world *w, struct steps *steps);

/* Whether the source has a mark that this machine may end. */
bool parts_are_own(const struct ledger *l, const struct memory *m,
                   const struct facts *f);
/* Updates l->publishing. Returns true if another machine has ended this one's
 * mark, so that the rest of the edit would meet older versions of its
 * beginning. */
bool parts_were_taken_back(struct ledger *l, const struct facts *f);

#endif
