#include "lib/base/json.h"

#include <openssl/evp.h>

#include "lib/base/text.h"

/* --- UTF-8 --- */

static size_t character_size(struct bytes text, size_t at)
{
    return text.data[at] < 0x80
               ? 1
               : text_character(text.data + at, text.size - at);
}

bool utf8_is_valid(struct bytes b)
{
    size_t at = 0;
    while (at < b.size) {
        const size_t size = character_size(b, at);
        if (size == 0) {
            return false;
        }
        at += size;
    }
    return true;
}

/* --- writing JSON strings --- */

#define ESCAPE_SIZE 6 /* of \u0000 */

/* Writes the escape of a control character, a quote or the like, and returns
 * its end. */
static uint8_t *put_escape(uint8_t *out, unsigned code)
{
    static const char hex[] = "0123456789abcdef";
    *out++ = '\\';
    if (code == '"' || code == '\\' || code == '\n') {
        *out++ = code == '\n' ? 'n' : (uint8_t)code;
        return out;
    }
    *out++ = 'u';
    *out++ = (uint8_t)hex[code >> 12];
    *out++ = (uint8_t)hex[code >> 8 & 15];
    *out++ = (uint8_t)hex[code >> 4 & 15];
    *out++ = (uint8_t)hex[code & 15];
    return out;
}

static void put_characters(struct buf *to, struct bytes text, bool go)
{
    /* Room for the worst case is reserved for this many bytes at a time. */
    const size_t stretch_max = 1024;
    for (size_t i = 0; i < text.size;) {
        const size_t end =
            text.size - i < stretch_max ? text.size : i + stretch_max;
        uint8_t *const begin = buf_reserve(to, (end - i) * ESCAPE_SIZE);
        uint8_t *out = begin;
        while (i < end) {
            const uint8_t c = text.data[i];
            size_t size = character_size(text, i);
            const bool special =
                go ? c == '<' || c == '>' || c == '&' : c == 0x7f;
            if (size == 0 || c < 0x20 || c == '"' || c == '\\' || special) {
                out = put_escape(out, size > 0 ? c : 0xfffdU);
                i++;
                continue;
            }
            while (size-- > 0) {
                *out++ = text.data[i++];
            }
        }
        (void)buf_extend(to, (size_t)(out - begin));
    }
}

static void put_text(struct buf *to, struct bytes text, bool go)
{
    buf_append_byte(to, '"');
    put_characters(to, text, go);
    buf_append_byte(to, '"');
}

void json_put_characters(struct buf *to, struct bytes text)
{
    put_characters(to, text, false);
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
