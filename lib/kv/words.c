#include "lib/kv/words.h"

#include <stdlib.h>
#include <string.h>

#include "lib/base/must.h"

bool words_unquote(const char **at, struct buf *ret)
{
    static const char escapes[] = "abtnvfr";
    const char *c = *at;
    buf_clear(ret);
    if (*c++ != '"') {
        return false;
    }
    for (; *c != '"'; c++) {
        const char *named;
        char digits[4] = {0};
        if (*c == '\0') {
            return false;
        }
        if (*c != '\\') {
            buf_append_byte(ret, (uint8_t)*c);
        } else if (*++c == 'x' && c[1] != '\0' && c[2] != '\0') {
            digits[0] = c[1];
            digits[1] = c[2];
            buf_append_byte(ret, (uint8_t)strtoul(digits, NULL, 16));
            c += 2;
        } else if (*c >= '0' && *c <= '3' && c[1] != '\0' && c[2] != '\0') {
            memcpy(digits, c, 3);
            buf_append_byte(ret, (uint8_t)strtoul(digits, NULL, 8));
            c += 2;
        } else if (*c != '\0' && (named = strchr(escapes, *c)) != NULL) {
            buf_append_byte(ret, (uint8_t)(7 + (named - escapes)));
        } else if (*c == '"' || *c == '\\' || *c == '\'') {
            buf_append_byte(ret, (uint8_t)*c);
        } else {
            return false;
        }
    }
    *at = c + 1;
    return true;
}

void words_quote(struct buf *to, struct bytes text)
{
    static const char hex[] = "0123456789abcdef";
    uint8_t *const begin = buf_reserve(to, 4 * text.size + 2);
    uint8_t *out = begin;
    *out++ = '"';
    for (size_t i = 0; i < text.size; i++) {
        const uint8_t c = text.data[i];
        if (c == '\n' || c == '"' || c == '\\') {
            *out++ = '\\';
            *out++ = c == '\n' ? 'n' : c;
        } else if (c < ' ' || c > '~') {
            *out++ = '\\';
            *out++ = 'x';
            *out++ = (uint8_t)hex[c >> 4];
            *out++ = (uint8_t)hex[c & 15];
        } else {
            *out++ = c;
        }
    }
    *out++ = '"';
    (void)buf_extend(to, (size_t)(out - begin));
}

static char *copy(const char *from, size_t size)
{
    char *to = xmalloc(size + 1);
    memcpy(to, from, size);
    to[size] = '\0';
    return to;
}

int words_split(const char *line, char ***ret, size_t **ret_sizes)
{
    /* Allocate for the worst case: one-letter arguments, as in "a b c". */
    const size_t words_max = strlen(line) / 2 + 1;
    char **words = (char **)xcalloc(words_max, sizeof words[0]);
    size_t *sizes = xcalloc(words_max, sizeof sizes[0]);
    struct buf word = {0};
    int count = 0;
    const char *at = line + strspn(line, " \t");
    while (*at != '\0' && count < WORDS_MAX) {
        const char *from = at;
        size_t size;
        if (*at == '"' && words_unquote(&at, &word)) {
            from = word.size > 0 ? (const char *)word.data : "";
            size = word.size;
        } else if (*at == '\'' && strchr(at + 1, '\'') != NULL) {
            from = at + 1;
            size = strcspn(from, "'");
            at = from + size + 1;
        } else {
            size = strcspn(at, " \t");
            at += size;
        }
        sizes[count] = size;
        words[count++] = copy(from, size);
        at += strspn(at, " \t");
    }
    buf_fini(&word);
    *ret = words;
    if (ret_sizes != NULL) {
        *ret_sizes = sizes;
    } else {
        free(sizes);
    }
    return count;
}
