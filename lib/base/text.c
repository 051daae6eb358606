#include "lib/base/text.h"

#include <stdarg.h>
#include <stdckdint.h>
#include <stdio.h>

static bool is_digit(int c)
{
    return c >= '0' && c <= '9';
}

int text_hex_digit(uint8_t c)
{
    const int lower = c | 0x20;
    return is_digit(c)                    ? c - '0'
           : lower >= 'a' && lower <= 'f' ? lower - 'a' + 10
                                          : -1;
}

bool text_number(struct bytes text, unsigned base, uint64_t max, uint64_t *ret)
{
    uint64_t value = 0;
    for (size_t i = 0; i < text.size; i++) {
        const unsigned digit = (unsigned)text_hex_digit(text.data[i]);
        if (digit >= base || digit > max || value > (max - digit) / base) {
            return false;
        }
        value = value * base + digit;
    }
    *ret = value;
    return text.size > 0;
}

bool text_bool(const char *text, bool *ret)
{
    static const char *const yes[] = {"1", "t", "T", "true", "True", "TRUE"};
    static const char *const no[] = {"0", "f", "F", "false", "False", "FALSE"};
    for (size_t i = 0; i < count_of(yes); i++) {
        if (strcmp(text, yes[i]) == 0 || strcmp(text, no[i]) == 0) {
            *ret = strcmp(text, yes[i]) == 0;
            return true;
        }
    }
    return false;
}

bool text_add_duration(const char **text, const struct text_unit *units,
                       int64_t *sum)
{
    const char *p = *text;
    int64_t whole = 0;
    int64_t fraction = 0;
    int64_t scale = 1; /* the fractional part is fraction / scale */
    bool any = false;
    for (; is_digit(*p); p++, any = true) {
        if (ckd_mul(&whole, whole, 10) || ckd_add(&whole, whole, *p - '0')) {
            return false;
        }
    }
    if (*p == '.') {
        for (p++; is_digit(*p); p++, any = true) {
            if (scale <= 100000000000000) { /* further digits are ignored */
                fraction = fraction * 10 + (*p - '0');
                scale *= 10;
            }
        }
    }
    if (!any) {
        return false;
    }
    for (const struct text_unit *u = units; u->name != NULL; u++) {
        const size_t size = strlen(u->name);
        if (!bytes_starts_with(bytes_of(p), bytes_of(u->name))) {
            continue;
        }
        *text = p + size;
        /* The fractional part is less than one unit, so a double holds it
         * exactly to the nanosecond. */
        const double rest = (double)fraction * (double)u->worth / (double)scale;
        return !ckd_mul(&whole, whole, u->worth) &&
               !ckd_add(sum, *sum, whole) && !ckd_add(sum, *sum, (int64_t)rest);
    }
    return false;
}

size_t text_character(const uint8_t *at, size_t left)
{
    const size_t size = at[0] < 0x80   ? 1
                        : at[0] < 0xc2 ? 0
                        : at[0] < 0xe0 ? 2
                        : at[0] < 0xf0 ? 3
                        : at[0] < 0xf5 ? 4
                                       : 0;
    for (size_t i = 1; i < size; i++) {
        if (i == left || (at[i] & 0xc0) != 0x80) {
            return 0;
        }
    }
    /* The bounds of the second byte rule out overlong forms, surrogates, and
     * code points beyond U+10FFFF. */
    const uint8_t low = at[0] == 0xe0 ? 0xa0 : at[0] == 0xf0 ? 0x90 : 0x80;
    const uint8_t high = at[0] == 0xed ? 0x9f : at[0] == 0xf4 ? 0x8f : 0xbf;
    return size < 3 || (at[1] >= low && at[1] <= high) ? size : 0;
}

void buf_puts(struct buf *to, const char *text)
{
    buf_append(to, bytes_of(text));
}

void buf_printf(struct buf *to, const char *format, ...)
{
    /* The initial size fits most texts, which are then formatted only once. */
    size_t capacity = 0, size = 127;
    while (size >= capacity) {
        va_list args;
        va_start(args, format);
        capacity = size + 1;
        const int length = vsnprintf((char *)buf_reserve(to, capacity),
                                     capacity, format, args);
        va_end(args);
        must(length >= 0);
        size = (size_t)length;
    }
    to->size += size;
}

struct bytes text_skip_bom(struct bytes text)
{
    const struct bytes bom = bytes_of("\xef\xbb\xbf");
    return bytes_after(text, bytes_starts_with(text, bom) ? bom.size : 0);
}

struct bytes text_trim_line(struct bytes line)
{
    line = text_skip_bom(line);
    while (line.size > 0 && line.data[line.size - 1] == '\r') {
        line.size--;
    }
    return line;
}

const char *text_encoding_error(struct bytes start)
{
    const bool has_bom = bytes_starts_with(start, bytes_of("\xff\xfe")) ||
                         bytes_starts_with(start, bytes_of("\xfe\xff"));
    return has_bom ? "the file is encoded in UTF-16; save it as UTF-8" : NULL;
}
