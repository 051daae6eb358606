/* Finds the lines in which two texts differ, by the linear-space algorithm of
 * E. Myers, "An O(ND) Difference Algorithm and Its Variations" (1986). The
 * result is minimal, unless thousands of lines have changed their order. */
#ifndef LIB_BASE_LINE_DIFF_H
#define LIB_BASE_LINE_DIFF_H

#include "lib/base/arena.h"

struct text_lines {
    struct bytes *lines; /* with their line breaks */
    /* The lines that are deleted or added. The others are equal in both texts.
     * is_changed[count] is false. */
    bool *is_changed;
    size_t count;
};

/* The results point into the texts and the arena. */
void line_diff(struct bytes old, struct bytes new, struct text_lines *ret_old,
               struct text_lines *ret_new, struct arena *arena);

#endif
