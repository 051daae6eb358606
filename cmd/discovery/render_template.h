/* Turns the keys of a directory into lines, or into JSON for a command. */
#ifndef CMD_DISCOVERY_RENDER_TEMPLATE_H
#define CMD_DISCOVERY_RENDER_TEMPLATE_H

#include "lib/base/buf.h"
#include "lib/kv/types.h"

struct template_entry {
    struct bytes key, name; /* `name` is the key without the directory */
    struct bytes value;     /* without a final line break */
};

/* Returns false for a key that is no entry: a directory, a hidden file or an
 * editor's backup. *ret borrows from the item. */
bool template_entry_of(const struct kv_item *item, size_t prefix_size,
                       struct template_entry *ret);

/* Whether the line has {key}, {name} or {value}. */
bool template_has_field(const char *line);
/* Appends the line with its fields replaced, and a line break. If a field is
 * not a plain word, it appends nothing and returns the field's name. */
const char *template_put_line(struct buf *to, const char *line,
                              const struct template_entry *e);
/* Appends a JSON object. */
void template_put_json(struct buf *to, const struct template_entry *e);

#endif
