/* Merges two edits of a text by lines. This module does no I/O.
 *
 * It differs from diff3(1) where configuration files need that:
 *
 * - Two additions at one place both stay, because that is what two machines do
 *   when each appends its line to a list.
 * - Edits of different places conflict if both add the same setting, such as
 *   "max_clients = 100" and "max_clients = 200".
 * - A DNS zone is never merged, because the result would need a new serial.
 * - Lines are compared without their line breaks. */
#ifndef CMD_SHARE_RULES_MERGE_H
#define CMD_SHARE_RULES_MERGE_H

#include "lib/base/buf.h"

struct merge_texts {
    /* Of two additions at one place, that of `first` comes first. */
    struct bytes base, first, second;
    /* `second` is a daemon's own change, which stays on its machine. It may add
     * a setting that `first` adds too. Where `first` replaces all the lines of
     * one of its hunks, that hunk is dropped, unless it lengthens the text. */
    bool second_yields;
};

/* Appends the result. Returns false if the edits conflict, or if a text has a
 * NUL or is a DNS zone. */
bool merge_texts(struct merge_texts in, struct buf *to);

/* Appends `into`, with the lines of `from` that begin with one of the keywords
 * in place of its own such lines, or else at its end. Spaces separate the
 * keywords, and case is ignored. Returns false if a text has a NUL. */
bool merge_copy_lines(const char *keywords, struct bytes from,
                      struct bytes into, struct buf *to);

#endif
