#include "lib/base/comma_list.h"

#include <string.h>

static bool is_blank(char c)
{
    return c == ' ' || (c >= '\t' && c <= '\r');
}

const char *comma_list_trim(const char *text, size_t *size)
{
    while (*size > 0 && is_blank(text[0])) {
        text++;
        (*size)--;
    }
    while (*size > 0 && is_blank(text[*size - 1])) {
        (*size)--;
    }
    return text;
}

const char *comma_list_next(const char **list, size_t *ret_size)
{
    while (**list != '\0') {
        size_t size = strcspn(*list, ",");
        const char *part = *list;
        *list += size;
        *list += **list == ',';
        part = comma_list_trim(part, &size);
        if (size > 0) {
            *ret_size = size;
            return part;
        }
    }
    return NULL;
}

bool comma_list_has(const char *list, const char *part, size_t size)
{
    size_t other_size;
    const char *other;
    while ((other = comma_list_next(&list, &other_size)) != NULL) {
        if (other_size == size && memcmp(other, part, size) == 0) {
            return true;
        }
    }
    return false;
}

static size_t typed_part_size(const char *text, const char *separators)
{
    size_t size = 0;
    while (strchr(separators, text[size]) == NULL) { /* or the final NUL */
        const char *at = text + size;
        const char *close = *at == '['   ? strchr(at, ']')
                            : *at == '{' ? strchr(at, '}')
                                         : NULL;
        const bool is_escape = at[0] == '\\' && at[1] != '\0';
        size += close != NULL ? (size_t)(close - at) + 1 : is_escape ? 2 : 1;
    }
    return size;
}

const char *typed_list_next(const char **list, const char *separators,
                            size_t *ret_size)
{
    while (**list != '\0') {
        const char *part = *list;
        *ret_size = typed_part_size(part, separators);
        *list += *ret_size + (part[*ret_size] != '\0');
        part = comma_list_trim(part, ret_size);
        if (*ret_size > 0) {
            return part;
        }
    }
    return NULL;
}
