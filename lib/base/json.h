/* JSON strings, and base64 for bytes that may not be text. */
#ifndef LIB_BASE_JSON_H
#define LIB_BASE_JSON_H

#include "lib/base/buf.h"
#include "lib/base/fault.h"

/* Whether the bytes are well-formed UTF-8 (RFC 3629). */
bool utf8_is_valid(struct bytes b);

/* Appends the bytes as a string in quotes.  As in Go, each byte that is not
 * part of well-formed UTF-8 becomes U+FFFD. */
void json_put_text(struct buf *to, struct bytes text);
/* The same without the quotes, for a string that is written in parts. */
void json_put_characters(struct buf *to, struct bytes text);
/* Like json_put_text(), with Go's escaping: <, > and & are escaped, and DEL is
 * not. */
void json_put_go_text(struct buf *to, struct bytes text);
/* Appends the bytes in base64 (RFC 4648) with padding, and without quotes. */
void base64_put(struct buf *to, struct bytes b);
/* Decodes base64 and appends the result.  The text may use the URL alphabet,
 * lack padding, and contain line breaks.  ST_INVALID: it is not base64. */
enum status base64_read(struct buf *to, struct bytes text,
                        struct fault *reterr) MUST_USE;

#endif
