/* The contents of the versions that a ledger names, each in a file that is
 * named after its hash. They are not synced: a damaged one is noticed when it
 * is read, and then read again from its side, or costs a merge. */
#ifndef CMD_SHARE_FILES_BLOBS_H
#define CMD_SHARE_FILES_BLOBS_H

#include <limits.h>

#include "cmd/share/rules/rules.h"

struct blobs {
    char directory[PATH_MAX];
    bool has_lost_one; /* the caller clears it, and reads both sides again */
};

/* Sets the entry's size and hash. With NULL, nothing is stored. These two
 * return 0 or an errno. */
int blobs_put(struct blobs *b, struct bytes contents, struct entry *ret);
int blobs_get(struct blobs *b, const struct entry *e, struct buf *ret);
/* Removes those that the ledger does not need. */
void blobs_collect(const struct blobs *b, const struct ledger *l);

/* For facts.merge. The argument is a struct blobs. */
bool blobs_merge(void *blobs, struct merge_input in, struct entry *ret);
/* For facts.copy_lines, likewise. */
bool blobs_copy_lines(void *blobs, const char *keywords,
                      const struct entry *from, const struct entry *into,
                      struct entry *ret);

#endif
