/* Writing JSON: strings, and bytes that may not be text. */
#ifndef LIB_BASE_JSON_H
#define LIB_BASE_JSON_H

#include <stdbool.h>

#include "lib/base/buf.h"
#include "lib/base/fault.h"

/* Whether the bytes are well-formed UTF-8 (RFC 3629). */
bool utf8_is_valid(struct bytes b);

/* Appends the bytes as a string in quotes.  As in Go, each byte that is not
 * part of well-formed UTF-8 becomes U+FFFD. */
void json_put_text(struct buf *to, struct bytes text);
/* The same as Go writes it: escapes <, > and &, but not DEL. */
void json_put_go_text(struct buf *to, struct bytes text);
/* Appends them in base64 (RFC 4648, with its padding), without quotes. */
void base64_put(struct buf *to, struct bytes b);
/* Appends the bytes that the text stands for.  It may use the alphabet for
 * URLs, lack its padding, and have line ends.  ST_INVALID: it is no base64. */
enum status base64_read(struct buf *to, struct bytes text,
                        struct fault *reterr) MUST_USE;

#endif
