#include "lib/base/json.h"

#include <stdio.h>

#include "lib/base/must.h"

/* --- UTF-8 --- */

/* The size of the character that begins there; 0: none does. */
static size_t character_size(const uint8_t *at, size_t left)
{
    /* By the first byte: how many follow, and the bounds of the second, which
     * rule out what is too long, a surrogate, or beyond U+10FFFF. */
    static const struct {
        uint8_t first, last, more, low, high;
    } rows[] = {{0x00, 0x7f, 0, 0, 0},       {0xc2, 0xdf, 1, 0x80, 0xbf},
                {0xe0, 0xe0, 2, 0xa0, 0xbf}, {0xe1, 0xec, 2, 0x80, 0xbf},
                {0xed, 0xed, 2, 0x80, 0x9f}, {0xee, 0xef, 2, 0x80, 0xbf},
                {0xf0, 0xf0, 3, 0x90, 0xbf}, {0xf1, 0xf3, 3, 0x80, 0xbf},
                {0xf4, 0xf4, 3, 0x80, 0x8f}};
    for (size_t i = 0; i < count_of(rows); i++) {
        if (at[0] < rows[i].first || at[0] > rows[i].last) {
            continue;
        }
        const size_t size = (size_t)rows[i].more + 1;
        if (size > left ||
            (size > 1 && (at[1] < rows[i].low || at[1] > rows[i].high))) {
            return 0;
        }
        for (size_t k = 2; k < size; k++) {
            if ((at[k] & 0xc0) != 0x80) {
                return 0;
            }
        }
        return size;
    }
    return 0;
}

bool utf8_is_valid(struct bytes b)
{
    size_t at = 0;
    while (at < b.size) {
        const size_t size = character_size(b.data + at, b.size - at);
        if (size == 0) {
            return false;
        }
        at += size;
    }
    return true;
}

/* --- strings --- */

static void put_text(struct buf *to, struct bytes text, bool go)
{
    buf_append_byte(to, '"');
    size_t plain = 0; /* where what needs no escape began */
    for (size_t i = 0; i < text.size; i++) {
        const uint8_t c = text.data[i];
        const bool special = go ? c == '<' || c == '>' || c == '&' : c == 0x7f;
        if (c >= 0x20 && c != '"' && c != '\\' && !special) {
            continue;
        }
        buf_append(to, (struct bytes){text.data + plain, i - plain});
        plain = i + 1;
        char escape[8];
        if (c == '"' || c == '\\') {
            (void)snprintf(escape, sizeof escape, "\\%c", c);
        } else if (c == '\n') {
            (void)snprintf(escape, sizeof escape, "\\n");
        } else {
            (void)snprintf(escape, sizeof escape, "\\u%04x", c);
        }
        buf_append(to, bytes_of(escape));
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
    static const char letters[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZ"
                                  "abcdefghijklmnopqrstuvwxyz0123456789+/";
    for (size_t i = 0; i < b.size; i += 3) {
        const size_t left = b.size - i;
        const uint32_t bits = (uint32_t)b.data[i] << 16 |
                              (left > 1 ? (uint32_t)b.data[i + 1] << 8 : 0) |
                              (left > 2 ? b.data[i + 2] : 0u);
        uint8_t *at = buf_extend(to, 4);
        for (size_t k = 0; k < 4; k++) {
            at[k] = k <= left ? (uint8_t)letters[bits >> (18 - 6 * k) & 63]
                              : (uint8_t)'=';
        }
    }
}
