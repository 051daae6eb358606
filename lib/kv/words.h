/* Lines that are typed, in words and quotes as etcdctl reads them. */
#ifndef LIB_KV_WORDS_H
#define LIB_KV_WORDS_H

#include "lib/base/buf.h"

/* words_split() ignores the rest of a line that has more. */
#define WORDS_MAX (1 << 19)

/* Reads a text in Go's double quotes at *at, which it moves behind; false:
 * there is none. */
bool words_unquote(const char **at, struct buf *ret);
/* The words of a line, with a zero behind them; how many. ret_sizes is NULL for
 * who does not care: a word in quotes may have zeros inside.  All of it is
 * malloc()ed: the words, and the arrays. */
int words_split(const char *line, char ***ret, size_t **ret_sizes);

#endif
