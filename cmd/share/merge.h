/* Merges two edits of a text by lines. This module does no I/O.
 *
 * diff3(1) takes two additions at one place for a conflict, although that is
 * what two machines do when each appends its line. So diff(1) finds the edits,
 * and this module combines them. */
#ifndef CMD_SHARE_MERGE_H
#define CMD_SHARE_MERGE_H

#include "lib/base/buf.h"

/* An edited text, and the output of `diff -U0` from the base to that text. */
struct edited_text {
    struct bytes text, diff;
    /* Where the other edit replaces all the lines of one of its changes, that
     * change is dropped, unless it has lengthened the text. */
    bool yields;
};

/* Whether it is a text that ends with a complete line. */
bool merge_accepts(struct bytes text);
/* Appends the result, or returns false if the edits conflict. Of two additions
 * at one place, that of `first` comes first. */
bool merge_texts(struct bytes base, struct edited_text first,
                 struct edited_text second, struct buf *to);

#endif
