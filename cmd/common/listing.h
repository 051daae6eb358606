/* Prints a list for a terminal, in aligned columns below their headings. */
#ifndef CMD_COMMON_LISTING_H
#define CMD_COMMON_LISTING_H

#include "lib/base/buf.h"

#define LISTING_COLUMNS_MAX 10

struct listing {
    const char *headings[LISTING_COLUMNS_MAX];
    struct buf cells; /* each ends with a NUL */
};

/* Adds the next cell, and escapes its control characters. */
void listing_add(struct listing *l, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Prints the rows, which must be complete, and frees them. Omits a column that
 * is empty in every row. A list without rows still gets its headings. */
void listing_print(struct listing *l);

#endif
