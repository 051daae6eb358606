/* The overlay's entries and holds, and how they change what is read. */

#include "fs/core/target.h"
#include "fs/overlay/overlay.h"
#include "fs/overlay/state.h"
#include "lib/base/hash/crc32c.h"
#include "lib/kv/prefix.h"

static struct overlay_entry *entry_of(struct omap_node *node)
{
    return node == NULL ? NULL : container_of(node, struct overlay_entry, node);
}

struct overlay_entry *overlay_find(const struct fs_overlay *o, struct bytes key)
{
    return entry_of(omap_find(&o->entries, key));
}

struct overlay_entry *overlay_from(const struct fs_overlay *o, struct bytes key)
{
    return entry_of(omap_from(&o->entries, key));
}

struct overlay_entry *overlay_next(const struct overlay_entry *e)
{
    return entry_of(omap_next(&e->node));
}

struct overlay_entry *overlay_below(const struct fs_overlay *o,
                                    struct bytes prefix)
{
    struct overlay_entry *e = overlay_from(o, prefix);
    return e != NULL && bytes_starts_with(e->node.key, prefix) ? e : NULL;
}

struct overlay_entry *overlay_find_ino(const struct fs_overlay *o, uint64_t ino)
{
    struct overlay_entry *e = overlay_from(o, BYTES_NONE);
    while (e != NULL && e->ino != ino) {
        e = overlay_next(e);
    }
    return e;
}

struct kv_item overlay_item(const struct overlay_entry *e)
{
    return (struct kv_item){.key = e->node.key,
                            .value = payload_bytes(e->value),
                            .value_size = payload_bytes(e->value).size,
                            .create_revision = e->create_revision,
                            .mod_revision = e->mod_revision,
                            .version = e->version,
                            .lease = e->lease,
                            .ino = e->ino,
                            .mtime_ns = e->mtime_ns,
                            .attrs = buf_bytes(&e->attrs),
                            .value_sum = e->sum};
}

/* --- changes --- */

static uint64_t cost(const struct overlay_entry *e)
{
    return e == NULL ? 0
                     : sizeof *e + e->key.size + e->attrs.size +
                           payload_bytes(e->value).size;
}

bool overlay_has_room(const struct fs_overlay *o, struct bytes key,
                      uint64_t size)
{
    const uint64_t old = cost(overlay_find(o, key));
    const uint64_t new = sizeof(struct overlay_entry) + key.size + size;
    return new <= old || o->bytes - old + new <= o->fs->options.temp_max;
}

static void take_out(struct fs_overlay *o, struct overlay_entry *e)
{
    omap_remove(&o->entries, &e->node);
    o->bytes -= cost(e);
}

/* Replaces an entry that has the same key. */
static void insert(struct fs_overlay *o, struct overlay_entry *e)
{
    e->node.key = buf_bytes(&e->key);
    overlay_remove(o, overlay_find(o, e->node.key));
    (void)omap_insert(&o->entries, &e->node);
    o->bytes += cost(e);
}

/* Leaves no spare capacity, which the limit would not count. */
static void set_bytes(struct buf *to, struct bytes b)
{
    struct buf copy = {.size = 0};
    buf_append(&copy, b);
    buf_fini(to);
    *to = copy;
}

static void set_value(struct overlay_entry *e, const struct kv_put *put)
{
    const struct bytes kept =
        put->behind != 0 ? payload_bytes(e->value) : BYTES_NONE;
    struct payload *value = payload_new(kept.size + put->value.size);
    if (kept.size > 0) {
        memcpy(value->data, kept.data, kept.size);
    }
    if (put->value.size > 0) {
        memcpy(value->data + kept.size, put->value.data, put->value.size);
    }
    e->sum = crc32c(kept.size > 0 ? e->sum : 0, put->value);
    payload_drop(e->value);
    e->value = value;
}

struct overlay_entry *overlay_put(struct fs_overlay *o,
                                  const struct kv_put *put)
{
    struct overlay_entry *e = overlay_find(o, put->key);
    const int64_t now_ns = fs_wall_ns(o->fs);
    o->revision++;
    if (e != NULL) {
        take_out(o, e);
    } else {
        e = xcalloc(1, sizeof *e);
        set_bytes(&e->key, put->key);
        e->create_revision = o->revision;
        e->ino = fs_number_new(o->fs);
    }
    e->mod_revision = o->revision;
    /* A marker's time is the directory's, which chmod leaves alone. */
    if (e->version++ == 0 || !fs_key_is_marker(put->key)) {
        e->mtime_ns = now_ns > e->mtime_ns ? now_ns : e->mtime_ns + 1;
    }
    if (!put->ignore_value) {
        set_value(e, put);
    }
    if (!put->keep_lease && !put->ignore_lease) {
        e->lease = put->lease;
    }
    if (put->set_attrs) {
        set_bytes(&e->attrs, put->attrs);
    }
    insert(o, e);
    return e;
}

void overlay_rename(struct fs_overlay *o, struct overlay_entry *e,
                    struct bytes key)
{
    take_out(o, e);
    set_bytes(&e->key, key);
    insert(o, e);
}

void overlay_remove(struct fs_overlay *o, struct overlay_entry *e)
{
    if (e == NULL) {
        return;
    }
    list_each (at, &o->holds) {
        struct overlay_hold *h = container_of(at, struct overlay_hold, link);
        if (h->backup == e->ino) {
            h->due_ns = 0; /* no editor drops its backup before it has saved */
        }
    }
    take_out(o, e);
    buf_fini(&e->key);
    buf_fini(&e->attrs);
    payload_drop(e->value);
    free(e);
}

static struct bytes moved_key(struct buf *room, struct bytes key,
                              struct bytes from, struct bytes to)
{
    buf_clear(room);
    buf_append(room, to);
    buf_append(room, bytes_after(key, from.size));
    return buf_bytes(room);
}

int64_t overlay_move_prefix(struct fs_overlay *o, struct bytes from,
                            struct bytes to)
{
    struct buf room = {.size = 0};
    struct overlay_entry *e;
    int64_t count = 0;
    overlay_remove(o, overlay_find(o, to)); /* an empty directory */
    for (; (e = overlay_below(o, from)) != NULL; count++) {
        overlay_rename(o, e, moved_key(&room, e->node.key, from, to));
    }
    list_each (at, &o->holds) {
        struct buf *key = &container_of(at, struct overlay_hold, link)->key;
        if (bytes_starts_with(buf_bytes(key), from)) {
            set_bytes(key, moved_key(&room, buf_bytes(key), from, to));
        }
    }
    buf_fini(&room);
    return count;
}

/* --- holds --- */

struct overlay_hold *overlay_find_hold(const struct fs_overlay *o,
                                       struct bytes key)
{
    list_each (at, &o->holds) {
        struct overlay_hold *h = container_of(at, struct overlay_hold, link);
        if (bytes_equal(buf_bytes(&h->key), key)) {
            return h;
        }
    }
    return NULL;
}

struct overlay_hold *overlay_add_hold(struct fs_overlay *o)
{
    struct overlay_hold *h = xcalloc(1, sizeof *h);
    list_push(&o->holds, &h->link);
    o->holds_count++;
    return h;
}

void overlay_remove_hold(struct fs_overlay *o, struct overlay_hold *h)
{
    list_remove(&h->link);
    o->holds_count--;
    buf_fini(&h->key);
    buf_fini(&h->author);
    free(h);
}

/* --- reading --- */

/* The group, with what its local marker adds.  stored: the store's, or NULL. */
static struct kv_item group_item(const struct fs_overlay *o, struct bytes key,
                                 const struct kv_item *stored)
{
    const struct overlay_entry *marker = overlay_find(o, key);
    struct kv_item item =
        stored != NULL ? *stored : (struct kv_item){.key = key, .group = true};
    if (marker != NULL) {
        item.attrs = buf_bytes(&marker->attrs);
        item.mtime_ns = stored != NULL ? item.mtime_ns : marker->mtime_ns;
    }
    return item;
}

/* The group in which the range shows the key; empty: none. */
static struct bytes group_in(const struct kv_range_spec *spec, struct bytes key)
{
    for (size_t i = spec->group_from; spec->grouped && i < key.size; i++) {
        if (key.data[i] == '/') {
            return (struct bytes){key.data, i + 1};
        }
    }
    return BYTES_NONE;
}

static const struct overlay_entry *within(const struct kv_range_spec *spec,
                                          const struct overlay_entry *e)
{
    return e != NULL && keys_contain(&spec->keys, e->node.key) ? e : NULL;
}

void overlay_merge(const struct fs_overlay *o, struct arena *a,
                   const struct kv_range_spec *spec,
                   struct kv_range_result *result)
{
    const struct overlay_entry *e =
        within(spec, overlay_from(o, spec->keys.key));
    struct kv_item *items = NULL;
    size_t count = 0, capacity = 0, at = 0;
    if (e == NULL && o->holds_count == 0) {
        return;
    }
    /* Entries beyond the end of a page belong to the next page. */
    while (at < result->items_count || (e != NULL && !result->more)) {
        const struct kv_item *stored =
            at < result->items_count ? &result->items[at] : NULL;
        const struct bytes group =
            e != NULL ? group_in(spec, e->node.key) : BYTES_NONE;
        const int order =
            e == NULL ? 1
            : stored == NULL
                ? -1
                : bytes_compare(group.size > 0 ? group : e->node.key,
                                stored->key);
        struct kv_item item;
        bool shown = true;
        at += order >= 0 ? 1 : 0;
        if (order > 0) {
            item = *stored;
            shown = overlay_find_hold(o, item.key) == NULL;
        } else if (group.size > 0) {
            item = group_item(o, group, order == 0 ? stored : NULL);
            e = within(spec, overlay_from(o, prefix_end(a, group)));
        } else {
            item = overlay_item(e);
            item.value = spec->keys_only ? BYTES_NONE : item.value;
            shown = item.mod_revision >= spec->min_mod_revision;
            e = within(spec, overlay_next(e));
        }
        if (shown && spec->limit > 0 && count == (size_t)spec->limit) {
            result->more = true;
            break;
        }
        if (shown) {
            items = arena_grow(a, items, count, &capacity, sizeof *items);
            items[count++] = item;
        }
    }
    result->count += (int64_t)count - (int64_t)result->items_count;
    result->items = items;
    result->items_count = count;
}

bool overlay_peek(const struct fs_overlay *o, struct bytes key,
                  struct kv_item *ret)
{
    const bool stored = kv_peek(o->fs->store, key, ret);
    const struct overlay_entry *e =
        fs_key_is_marker(key) ? overlay_below(o, key) : overlay_find(o, key);
    if (e == NULL) {
        return stored && overlay_find_hold(o, key) == NULL;
    }
    *ret = fs_key_is_marker(key) ? group_item(o, key, stored ? ret : NULL)
                                 : overlay_item(e);
    ret->key = ret->value = BYTES_NONE;
    return true;
}

/* --- to another process --- */

static void carry_entries(struct fs_carry *c, struct fs_overlay *o)
{
    const size_t count = fs_carry_count(c, o->entries.count);
    struct overlay_entry *e = NULL;
    for (size_t i = 0; i < count; i++) {
        e = c->loads ? xcalloc(1, sizeof *e)
            : i == 0 ? overlay_from(o, BYTES_NONE)
                     : overlay_next(e);
        CARRY(c, e->key);
        CARRY(c, e->attrs);
        CARRY(c, e->value);
        CARRY(c, e->create_revision);
        CARRY(c, e->mod_revision);
        CARRY(c, e->version);
        CARRY(c, e->mtime_ns);
        CARRY(c, e->lease);
        CARRY(c, e->ino);
        CARRY(c, e->sum);
        if (c->loads) {
            insert(o, e);
        }
    }
}

void fs_overlay_carry(struct fs_carry *c)
{
    struct fs_overlay *o = c->fs->overlay;
    if (c->version < FS_CARRY_OVERLAY) {
        return;
    }
    bool present = o != NULL;
    CARRY(c, present);
    if (!present) {
        return;
    }
    if (o == NULL) {
        c->from.failed = true; /* the entries would be lost */
        return;
    }
    CARRY(c, o->revision);
    CARRY(c, o->due);
    CARRY(c, c->fs->lost_modes);
    carry_entries(c, o);
    const size_t count = fs_carry_list(c, &o->holds);
    struct list *at = &o->holds;
    for (size_t i = 0; i < count; i++) {
        at = c->loads ? &overlay_add_hold(o)->link : at->next;
        struct overlay_hold *h = container_of(at, struct overlay_hold, link);
        CARRY(c, h->key);
        CARRY(c, h->mod_revision);
        CARRY(c, h->lease);
        CARRY(c, h->backup);
        CARRY(c, h->due_ns);
    }
}
