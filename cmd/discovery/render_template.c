#include "cmd/discovery/render_template.h"

#include <string.h>

#include "lib/base/comma_list.h"
#include "lib/base/json.h"
#include "lib/base/json_writer.h"
#include "lib/base/text.h"

#define WORD_SIZE_MAX 512

static const char *const fields[] = {"{key}", "{name}", "{value}"};

static struct bytes without_end(struct bytes text, uint8_t last)
{
    text.size -= text.size > 0 && text.data[text.size - 1] == last;
    return text;
}

bool template_entry_of(const struct kv_item *item, size_t prefix_size,
                       struct template_entry *ret)
{
    const struct bytes name = bytes_after(item->key, prefix_size);
    const struct bytes line = without_end(item->value, '\n');
    *ret = (struct template_entry){
        .key = item->key,
        .name = name,
        .value = line.size < item->value.size ? without_end(line, '\r') : line};
    return name.size > 0 && name.data[0] != '.' &&
           memmem(name.data, name.size, "/.", 2) == NULL &&
           name.data[name.size - 1] != '/' && name.data[name.size - 1] != '~';
}

/* Whether the text can be a name, an address or a URL without a query. No
 * common file format takes one of these characters for a separator, a quote, a
 * comment or a variable. */
static bool is_word(struct bytes text)
{
    for (size_t i = 0; i < text.size; i++) {
        const uint8_t c = text.data[i];
        if (!(c >= 'a' && c <= 'z') && !(c >= 'A' && c <= 'Z') &&
            !(c >= '0' && c <= '9') &&
            (c == 0 || strchr("._-:/@+[]", c) == NULL)) {
            return false;
        }
    }
    return text.size > 0 && text.size <= WORD_SIZE_MAX;
}

/* Editors and shells leave blanks or a byte order mark around a value. */
static struct bytes trim(struct bytes value)
{
    value = text_skip_bom(value);
    value.data =
        (const uint8_t *)comma_list_trim((const char *)value.data, &value.size);
    return value;
}

bool template_has_field(const char *line)
{
    for (size_t i = 0; i < count_of(fields); i++) {
        if (strstr(line, fields[i]) != NULL) {
            return true;
        }
    }
    return false;
}

const char *template_put_line(struct buf *to, const char *line,
                              const struct template_entry *e)
{
    const struct bytes texts[] = {e->key, e->name, trim(e->value)};
    const size_t size = to->size;
    while (*line != '\0') {
        size_t i = 0;
        while (i < count_of(fields) &&
               strncmp(line, fields[i], strlen(fields[i])) != 0) {
            i++;
        }
        if (i == count_of(fields)) {
            buf_append_byte(to, (uint8_t)*line++);
        } else if (is_word(texts[i])) {
            buf_append(to, texts[i]);
            line += strlen(fields[i]);
        } else {
            buf_resize(to, size);
            return fields[i];
        }
    }
    buf_append_byte(to, '\n');
    return NULL;
}

void template_put_json(struct buf *to, const struct template_entry *e)
{
    struct json_writer w = {.to = to};
    json_add_text(&w, "key", e->key);
    json_add_text(&w, "name", e->name);
    json_add_text(&w, "value", e->value);
    json_finish(&w);
}
