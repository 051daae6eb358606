/* Splits a line into arguments, with etcdctl's rules for quotes. */
#ifndef LIB_KV_WORDS_H
#define LIB_KV_WORDS_H

#include "lib/base/buf.h"

/* words_split() ignores the arguments after this many. */
#define WORDS_MAX (1 << 19)

/* Decodes the double-quoted Go string at *at, and advances *at past it.
 * Returns false if there is no valid string. */
bool words_unquote(const char **at, struct buf *ret);
/* Appends the text as such a string, in ASCII. */
void words_quote(struct buf *to, struct bytes text);
/* Splits a line into NUL-terminated arguments, and returns their count.  A
 * quoted argument may contain NUL bytes, so *ret_sizes receives the sizes;
 * ret_sizes may be NULL.  The caller frees each argument and both arrays. */
int words_split(const char *line, char ***ret, size_t **ret_sizes);

#endif
