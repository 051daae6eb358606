#include "lib/base/quote.h"

#include "lib/base/text.h"

/* Returns the code point of a well-formed character of `size` bytes. */
static uint32_t code_of(const uint8_t *at, size_t size)
{
    uint32_t code = size == 1 ? at[0] : at[0] & (0x7fU >> size);
    for (size_t i = 1; i < size; i++) {
        code = code << 6 | (at[i] & 0x3fU);
    }
    return code;
}

/* Returns true if the text begins with a safe character. *ret_size is the size
 * of that character, or 1 for a malformed one. */
static bool starts_safely(struct bytes text, size_t *ret_size)
{
    const size_t size = text_character(text.data, text.size);
    const uint32_t c = size > 0 ? code_of(text.data, size) : 0;
    *ret_size = size > 0 ? size : 1;
    return c >= ' ' && (c < 0x7f || c > 0x9f) && (c < 0x2028 || c > 0x202e) &&
           (c < 0x2066 || c > 0x2069);
}

static bool is_safe(struct bytes text)
{
    size_t size;
    while (text.size > 0 && starts_safely(text, &size)) {
        text = bytes_after(text, size);
    }
    return text.size == 0;
}

static bool is_plain_name(struct bytes name)
{
    return !bytes_starts_with(name, bytes_of("\"")) && is_safe(name);
}

static bool starts_with_layout(struct bytes text)
{
    return text.data[0] == '\t' || text.data[0] == '\n' ||
           bytes_starts_with(text, bytes_of("\r\n"));
}

static void put_escape(struct buf *to, const uint8_t *at, size_t size,
                       enum quote_style style)
{
    if (at[0] >= '\a' && at[0] <= '\r') {
        buf_printf(to, "\\%c", "abtnvfr"[at[0] - '\a']);
    } else if (style == QUOTE_NAME) {
        for (size_t i = 0; i < size; i++) {
            buf_printf(to, "\\%03o", at[i]);
        }
    } else {
        buf_printf(to, size == 1 ? "\\x%02x" : "\\u%04x", code_of(at, size));
    }
}

void quote_put(struct buf *to, struct bytes text, enum quote_style style)
{
    const bool has_quotes =
        style == QUOTE_GO || (style == QUOTE_NAME && !is_plain_name(text));
    buf_puts(to, has_quotes ? "\"" : "");
    for (size_t size; text.size > 0; text = bytes_after(text, size)) {
        if (!starts_safely(text, &size) &&
            !(style == QUOTE_LINES && starts_with_layout(text))) {
            put_escape(to, text.data, size, style);
            continue;
        }
        if (has_quotes && (text.data[0] == '"' || text.data[0] == '\\')) {
            buf_append_byte(to, '\\');
        }
        buf_append(to, (struct bytes){text.data, size});
    }
    buf_puts(to, has_quotes ? "\"" : "");
}

/* Appends $'...', in which a shell expands C escapes. */
static void put_escaped_word(struct buf *to, struct bytes text)
{
    buf_puts(to, "$'");
    for (size_t size; text.size > 0; text = bytes_after(text, size)) {
        /* An octal quote does not end the word in a shell that lacks $'...'. */
        const bool is_special = text.data[0] == '\'' || text.data[0] == '\\';
        if (starts_safely(text, &size) && !is_special) {
            buf_append(to, (struct bytes){text.data, size});
        } else {
            put_escape(to, text.data, size, QUOTE_NAME);
        }
    }
    buf_puts(to, "'");
}

void quote_shell_word(struct buf *to, const char *text)
{
    if (!is_safe(bytes_of(text))) {
        put_escaped_word(to, bytes_of(text));
        return;
    }
    const bool is_plain =
        *text != '\0' && strpbrk(text, " \t\n!\"#$&'()*;<>?[\\]^`{|}~") == NULL;
    buf_puts(to, is_plain ? "" : "'");
    for (; *text != '\0'; text++) {
        buf_puts(to, *text == '\'' ? "'\\'" : "");
        buf_append_byte(to, (uint8_t)*text);
    }
    buf_puts(to, is_plain ? "" : "'");
}
