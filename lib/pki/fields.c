#include "lib/pki/fields.h"

#include <inttypes.h>
#include <stdio.h>

#include "lib/base/text.h"

#define NUMBER_MAX UINT64_C(999999999999999)

/* Returns the start of the field called `name`, or NULL if there is none. */
static char *find(const struct buf *fields, const char *name)
{
    const size_t name_size = strlen(name);
    for (size_t at = 0; at < fields->size;) {
        char *field = (char *)fields->data + at;
        const size_t size = strnlen(field, fields->size - at);
        at += size + 1;
        if (at <= fields->size && size > name_size && field[name_size] == '=' &&
            memcmp(field, name, name_size) == 0) {
            return field;
        }
    }
    return NULL;
}

const char *fields_get(const struct buf *fields, const char *name)
{
    const char *field = find(fields, name);
    return field != NULL ? field + strlen(name) + 1 : "";
}

int64_t fields_number(const struct buf *fields, const char *name)
{
    uint64_t number = 0;
    return text_number(bytes_of(fields_get(fields, name)), 10, NUMBER_MAX,
                       &number)
               ? (int64_t)number
               : 0;
}

bool fields_has(const struct buf *fields, const char *name, const char *value)
{
    return strcmp(fields_get(fields, name), value) == 0;
}

void fields_set(struct buf *fields, const char *name, const char *value)
{
    char *old = find(fields, name);
    if (old != NULL) {
        const size_t size = strlen(old) + 1;
        fields->size -= size;
        memmove(old, old + size,
                fields->size - (size_t)(old - (char *)fields->data));
    }
    buf_puts(fields, name);
    buf_append_byte(fields, '=');
    buf_puts(fields, value);
    buf_append_byte(fields, 0);
}

void fields_set_number(struct buf *fields, const char *name, int64_t value)
{
    char text[24];
    (void)snprintf(text, sizeof text, "%" PRId64, value);
    fields_set(fields, name, text);
}
