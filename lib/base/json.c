#include "lib/base/json.h"

#include <openssl/evp.h>

#include "lib/base/text.h"

/* --- UTF-8 --- */

bool utf8_is_valid(struct bytes b)
{
    size_t at = 0;
    while (at < b.size) {
        const size_t size = text_character(b.data + at, b.size - at);
        if (size == 0) {
            return false;
        }
        at += size;
    }
    return true;
}

/* --- writing JSON strings --- */

static void put_text(struct buf *to, struct bytes text, bool go)
{
    buf_append_byte(to, '"');
    /* The start of the current run of bytes that need no escaping and are not
     * appended yet. */
    size_t plain = 0;
    for (size_t i = 0, size; i < text.size; i += size) {
        const uint8_t c = text.data[i];
        size = text_character(text.data + i, text.size - i);
        const bool special = go ? c == '<' || c == '>' || c == '&' : c == 0x7f;
        if (size > 0 && c >= 0x20 && c != '"' && c != '\\' && !special) {
            continue;
        }
        buf_append(to, (struct bytes){text.data + plain, i - plain});
        if (c == '"' || c == '\\' || c == '\n') {
            buf_printf(to, "\\%c", c == '\n' ? 'n' : c);
        } else {
            buf_printf(to, "\\u%04x", size > 0 ? c : 0xfffdu);
        }
        size = 1;
        plain = i + 1;
    }
    buf_append(to, bytes_after(text, plain));
    buf_append_byte(to, '"');
}

void json_put_text(struct buf *to, struct bytes text)
{
    put_text(to, text, false);
}

void json_put_go_text(struct buf *to, struct bytes text)
{
    put_text(to, text, true);
}

/* --- base64 --- */

void base64_put(struct buf *to, struct bytes b)
{
    /* OpenSSL counts in an int, and appends a NUL. */
    const size_t part_max = (size_t)3 << 20;
    while (b.size > 0) {
        const size_t size = b.size < part_max ? b.size : part_max;
        uint8_t *at = buf_reserve(to, size / 3 * 4 + 5);
        (void)buf_extend(to, (size_t)EVP_EncodeBlock(at, b.data, (int)size));
        b = bytes_after(b, size);
    }
}

/* Returns the value of a digit in the standard or the URL alphabet, or -1. */
static int digit_of(uint8_t c)
{
    return c >= 'A' && c <= 'Z'   ? c - 'A'
           : c >= 'a' && c <= 'z' ? c - 'a' + 26
           : c >= '0' && c <= '9' ? c - '0' + 52
           : c == '+' || c == '-' ? 62
           : c == '/' || c == '_' ? 63
                                  : -1;
}

/* OpenSSL's decoder takes neither the URL alphabet nor a text without padding,
 * and does not say where an error is. */
enum status base64_read(struct buf *to, struct bytes text, struct fault *reterr)
{
    uint32_t bits = 0;
    size_t digits = 0;
    size_t at = 0;
    uint8_t *out = buf_reserve(to, text.size / 4 * 3 + 3);
    const uint8_t *begin = out;
    for (; at < text.size && text.data[at] != '='; at++) {
        const int digit = digit_of(text.data[at]);
        if (digit < 0 && (text.data[at] == '\n' || text.data[at] == '\r')) {
            continue;
        }
        if (digit < 0) {
            break;
        }
        bits = bits << 6 | (uint32_t)digit;
        if (digits++ % 4 != 0) {
            *out++ = (uint8_t)(bits >> (6 - 2 * ((digits - 1) % 4)));
        }
    }
    const size_t padding = text.size - at;
    const bool is_valid =
        digits % 4 != 1 &&
        (padding == 0 ||
         (digits % 4 != 0 && padding == 4 - digits % 4 &&
          text.data[text.size - 1] == '=' && text.data[at] == '='));
    if (!is_valid) {
        return fault_set(reterr, ST_INVALID,
                         "illegal base64 data at input byte %zu", at);
    }
    (void)buf_extend(to, (size_t)(out - begin));
    return ST_OK;
}
