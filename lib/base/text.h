/* Parses numbers and durations, handles the encodings and line endings that
 * editors produce, and appends text to a buffer. */
#ifndef LIB_BASE_TEXT_H
#define LIB_BASE_TEXT_H

#include "lib/base/buf.h"
#include "lib/base/must.h"

/* Returns the value of a hexadecimal digit in either case, or -1. */
int text_hex_digit(uint8_t c);
/* Parses a text that consists only of digits in `base` (at most 16).  Returns
 * false if it is empty or malformed, or if its value exceeds `max`. */
bool text_number(struct bytes text, unsigned base, uint64_t max,
                 uint64_t *ret) MUST_USE;
/* Parses Go's booleans: 1 t T true True TRUE, 0 f F false False FALSE. */
bool text_bool(const char *text, bool *ret) MUST_USE;

/* In a list of units, a name must precede its own prefixes ("ms" before "m").
 * A NULL name ends the list. */
struct text_unit {
    const char *name;
    int64_t worth;
};
/* Parses one number and its unit from a duration such as 1h1.5m, adds it to
 * *sum, and advances *text. Returns false if the text is malformed or the sum
 * overflows. */
bool text_add_duration(const char **text, const struct text_unit *units,
                       int64_t *sum) MUST_USE;

/* Returns the size of the UTF-8 character (RFC 3629) at `at`, or 0 if it is
 * malformed. */
size_t text_character(const uint8_t *at, size_t left);

/* The text without a UTF-8 byte order mark at its start. */
struct bytes text_skip_bom(struct bytes text);

/* Strips a byte order mark and trailing CRs from a line that has no LF. */
struct bytes text_trim_line(struct bytes line);

/* Returns an error message if a text starts with the byte order mark of UTF-16,
 * and otherwise NULL. */
const char *text_encoding_error(struct bytes start);

/* These append text without a terminating NUL. */
void buf_puts(struct buf *to, const char *text);
void buf_printf(struct buf *to, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

#endif
