/* Reading numbers from text, text as editors save it, and appending text to a
 * buffer. */
#ifndef LIB_BASE_TEXT_H
#define LIB_BASE_TEXT_H

#include "lib/base/buf.h"
#include "lib/base/must.h"

/* Of either case; -1: it is not a digit. */
int text_hex_digit(uint8_t c);
/* One or more digits of that base (16 at most) and nothing else, up to max. */
bool text_number(struct bytes text, unsigned base, uint64_t max,
                 uint64_t *ret) MUST_USE;
/* As Go: 1 t T true True TRUE, 0 f F false False FALSE. */
bool text_bool(const char *text, bool *ret) MUST_USE;

/* In a list of units, longer names come before those they begin with, and the
 * last has no name. */
struct text_unit {
    const char *name;
    int64_t worth;
};
/* Reads one part of a duration such as 1h1.5m: a number and a unit.  Advances
 * *text and adds to *sum.  False: it is malformed, or the sum overflows. */
bool text_add_duration(const char **text, const struct text_unit *units,
                       int64_t *sum) MUST_USE;

/* Bytes of the well-formed UTF-8 character (RFC 3629) that begins there; 0:
 * none does. */
size_t text_character(const uint8_t *at, size_t left);

/* The text without a UTF-8 byte order mark at its start. */
struct bytes text_skip_bom(struct bytes text);

/* A line, given without its LF, also without a byte order mark and the CR of
 * CRLF. */
struct bytes text_trim_line(struct bytes line);

/* For a message: why a text that starts with these bytes cannot be read as
 * UTF-8, and the remedy.  NULL: its start shows no other encoding. */
const char *text_encoding_error(struct bytes start);

/* Neither appends a zero byte. */
void buf_puts(struct buf *to, const char *text);
void buf_printf(struct buf *to, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

#endif
