/* Finds the records of machines by their fields, without reading all users.
 *
 * A record is a user whose secret is a list of fields (admin/enroll/README.md).
 * The index is kept only in memory. It has a key for each indexed field with a
 * value: "NAME=VALUE", a NUL, and the user's name. */

#include <stdlib.h>

#include "store/auth_state.h"

static const char *const indexed[] = {"ephemeral=", "key=", "kind=", "name="};

typedef void key_visitor(struct omap *index, struct bytes key);

static bool is_indexed(struct bytes field)
{
    for (size_t i = 0; i < count_of(indexed); i++) {
        const struct bytes start = bytes_of(indexed[i]);
        if (field.size > start.size && bytes_starts_with(field, start)) {
            return true;
        }
    }
    return false;
}

static void each_key(struct omap *index, const struct auth_user *user,
                     key_visitor *visit)
{
    if (!bytes_starts_with(user->name, bytes_of(AUTH_MACHINE_PREFIX))) {
        return;
    }
    scoped_buf key = {0};
    struct bytes rest = user->secret;
    const uint8_t *end;
    while (rest.size > 0 && (end = memchr(rest.data, 0, rest.size)) != NULL) {
        const struct bytes field = {rest.data, (size_t)(end - rest.data)};
        if (is_indexed(field)) {
            buf_clear(&key);
            buf_append(&key, field);
            buf_append_byte(&key, 0);
            buf_append(&key, user->name);
            visit(index, buf_bytes(&key));
        }
        rest = bytes_after(rest, field.size + 1);
    }
}

/* A record from a snapshot may repeat a field, so a key may be added or removed
 * twice. */
static void add_key(struct omap *index, struct bytes key)
{
    struct omap_node *node = xcalloc(1, sizeof *node + key.size);
    node->key = (struct bytes){memcpy(node + 1, key.data, key.size), key.size};
    if (omap_insert(index, node) != NULL) {
        free(node);
    }
}

static void remove_key(struct omap *index, struct bytes key)
{
    struct omap_node *node = omap_find(index, key);
    if (node != NULL) {
        omap_remove(index, node);
        free(node);
    }
}

void auth_index_add(struct omap *index, const struct auth_user *user)
{
    each_key(index, user, add_key);
}

void auth_index_remove(struct omap *index, const struct auth_user *user)
{
    each_key(index, user, remove_key);
}

void auth_index_fini(struct omap *index)
{
    while (index->count > 0) {
        remove_key(index, omap_first(index)->key);
    }
}

void auth_index_find(const struct auth_state *a, struct bytes start,
                     auth_visitor *visit, void *arg)
{
    for (const struct omap_node *node = omap_from(&a->index, start);
         node != NULL && bytes_starts_with(node->key, start);
         node = omap_next(node)) {
        const size_t field_size = strlen((const char *)node->key.data) + 1;
        bool found;
        const size_t at =
            auth_find_user(a, bytes_after(node->key, field_size), &found);
        must(found);
        visit(arg, &a->users[at]);
    }
}
