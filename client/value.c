/* Reads through keelfspb.Mount: lock records, and one key's value in parts.  A
 * member then holds at most one part for each reader of a large value. */

#include "client/internal.h"
#include "client/message.h"
#include "lib/kv/locks.h"
#include "lib/proto/extension.h"

#define PATH           "/keelfspb.Mount/Range"
#define VALUE_SIZE_MAX (UINT64_C(1) << 30)

static struct kv_range *range_of(const struct client_request *r)
{
    return container_of(r->kv, struct kv_range, call);
}

static void write_first(struct client_request *r, struct buf *to)
{
    const struct kv_range_spec *spec = &range_of(r)->spec;
    message_write_range(to, spec, false);
    wire_add_number(to, EXTENSION_BASE, (uint64_t)spec->value_base);
}

static uint64_t received(const struct kv_range_result *result)
{
    return result->value_offset + result->items[0].value.size;
}

static void write_next(struct client_request *r, struct buf *to)
{
    const struct kv_range *range = range_of(r);
    const struct kv_range_spec spec = {.keys = range->spec.keys,
                                       .revision = range->spec.revision > 0
                                                       ? range->spec.revision
                                                       : r->scan_revision,
                                       .serializable = true};
    message_write_range(to, &spec, false);
    wire_add_number(to, EXTENSION_OFFSET, received(&range->result));
}

static enum status read_next(struct client_request *r)
{
    struct kv_range *range = range_of(r);
    /* read_first() has allocated the item, and room for all of its value. */
    struct kv_item *item = (struct kv_item *)(uintptr_t)range->result.items;
    struct kv_range_result part;
    const enum status st =
        message_read_part(&r->arena, buf_bytes(&r->reply), &range->spec, &part);
    if (st != ST_OK) {
        return st;
    }
    if (part.items_count != 1 || part.items[0].value.size == 0 ||
        part.value_offset != received(&range->result) ||
        part.items[0].mod_revision != item->mod_revision ||
        part.items[0].mtime_ns != item->mtime_ns ||
        part.items[0].value_size != item->value_size) {
        return ST_IO; /* such as after a restore */
    }
    memcpy((uint8_t *)(uintptr_t)item->value.data + item->value.size,
           part.items[0].value.data, part.items[0].value.size);
    item->value.size += part.items[0].value.size;
    r->goes_on = received(&range->result) < item->value_size;
    return ST_OK;
}

static const struct client_step next_step = {PATH, write_next, read_next};

static enum status read_first(struct client_request *r)
{
    struct kv_range *range = range_of(r);
    struct kv_range_result *result = &range->result;
    const enum status st = message_read_part(&r->arena, buf_bytes(&r->reply),
                                             &range->spec, result);
    if (st != ST_OK || result->items_count == 0) {
        return st;
    }
    if (result->items[0].value_size > VALUE_SIZE_MAX ||
        (result->value_offset > 0 && range->spec.value_base == 0)) {
        return ST_IO;
    }
    if (received(result) == result->items[0].value_size) {
        return ST_OK;
    }
    struct kv_item *item = arena_get(&r->arena, sizeof *item);
    *item = result->items[0];
    uint8_t *value =
        arena_get(&r->arena, (size_t)(item->value_size - result->value_offset));
    if (item->value.size > 0) {
        memcpy(value, item->value.data, item->value.size);
    }
    item->key = range->spec.keys.key;
    item->attrs = arena_copy(&r->arena, item->attrs);
    item->value.data = value;
    result->items = item;
    /* After a compaction scan_restart() begins again. */
    r->scan_revision = r->kv->header.revision;
    r->step = &next_step;
    r->is_newest = false;
    r->goes_on = true;
    return ST_OK;
}

static enum status read_locks(struct client_request *r)
{
    struct kv_range *range = range_of(r);
    return message_read_range(&r->arena, buf_bytes(&r->reply), &range->spec,
                              &range->result);
}

const struct client_step *value_step(const struct client *c,
                                     const struct kv_range_spec *spec)
{
    static const struct client_step first = {PATH, write_first, read_first};
    static const struct client_step locks = {PATH, write_first, read_locks};
    const bool is_simple =
        !spec->keys_only && !spec->authors && !spec->count_only &&
        spec->sort_order == KV_SORT_NONE && spec->sort_target == KV_SORT_KEY &&
        (spec->min_mod_revision | spec->max_mod_revision |
         spec->min_create_revision | spec->max_create_revision) == 0;
    if (!client_is_native(c) || !is_simple || spec->keys.key.size == 0) {
        return NULL;
    }
    return kv_are_locks(&spec->keys)  ? &locks
           : keys_single(&spec->keys) ? &first
                                      : NULL;
}
