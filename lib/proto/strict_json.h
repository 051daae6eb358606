/* Strict JSON parsing. Where char is signed, json-c 0.18 mistakes non-ASCII
 * bytes for control characters, so the rest of a string is parsed without the
 * strict flag from such a byte on. */
#ifndef LIB_PROTO_STRICT_JSON_H
#define LIB_PROTO_STRICT_JSON_H

#include <json-c/json.h>

#include "lib/base/bytes.h"

/* Returns NULL on an error, which is at the offset *ret_end. The text has at
 * most INT_MAX bytes. */
static inline struct json_object *strict_json_parse(struct json_tokener *t,
                                                    int flags,
                                                    struct bytes text,
                                                    size_t *ret_end)
{
    struct json_object *tree = NULL;
    *ret_end = 0;
    for (size_t start = 0, end = 0; start < text.size; start = end) {
        const bool is_ascii = text.data[start] < 0x80;
        while (end < text.size &&
               (is_ascii ? text.data[end] < 0x80 : text.data[end] != '"')) {
            const bool escapes = !is_ascii && text.data[end] == '\\';
            end += escapes && end + 1 < text.size ? 2 : 1;
        }
        json_tokener_set_flags(t, flags | (is_ascii ? JSON_TOKENER_STRICT : 0));
        tree = json_tokener_parse_ex(t, (const char *)text.data + start,
                                     (int)(end - start));
        *ret_end = start + json_tokener_get_parse_end(t);
        if (json_tokener_get_error(t) != json_tokener_continue) {
            break;
        }
    }
    return tree;
}

#endif
