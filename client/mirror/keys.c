/* The mirror's copy: the sorted keys, the times of their directories, and the
 * recently used values. */

#include "client/mirror/internal.h"
#include "lib/base/hash/crc32c.h"
#include "lib/kv/skew.h"

/* Limits on the number of parent directories that are tracked for one key, and
 * on the size of their names. A key could consist entirely of slashes. */
#define LEVELS_MAX     512u
#define GROUP_SIZE_MAX 4096u

void mirror_keys_init(struct mirror_keys *k)
{
    list_init(&k->recent);
}

static struct mirror_entry *entry_of(struct omap_node *node)
{
    return node == NULL ? NULL : container_of(node, struct mirror_entry, node);
}

struct mirror_entry *mirror_find(const struct mirror_keys *k, struct bytes key)
{
    return entry_of(omap_find(&k->entries, key));
}

bool mirror_has_below(const struct mirror_keys *k, struct bytes beginning)
{
    const struct omap_node *node = omap_from(&k->entries, beginning);
    return node != NULL && bytes_starts_with(node->key, beginning);
}

/* Returns the next modification time, which is later than old_ns even if the
 * clock has not advanced. */
static int64_t later(int64_t old_ns, int64_t now_ns)
{
    return kv_time_after(old_ns, now_ns, KV_FILE_SKEW_NS);
}

/* --- tracking directories and their times --- */

struct mirror_group *mirror_group_find(const struct mirror_keys *k,
                                       struct bytes name)
{
    struct hmap_node *node = hmap_first(&k->groups, hash_bytes(name, 1));
    while (node != NULL) {
        struct mirror_group *g = container_of(node, struct mirror_group, node);
        if (bytes_equal((struct bytes){g->name, g->size}, name)) {
            return g;
        }
        node = hmap_next(node);
    }
    return NULL;
}

static void group_touch(struct mirror_keys *k, struct bytes name,
                        int64_t now_ns)
{
    struct mirror_group *g = mirror_group_find(k, name);
    if (g == NULL) {
        g = xcalloc(1, sizeof *g + name.size);
        memcpy(g->name, name.data, name.size);
        g->size = name.size;
        hmap_insert(&k->groups, &g->node, hash_bytes(name, 1));
    }
    if (!k->loads || now_ns > g->mtime_ns) {
        g->mtime_ns = later(g->mtime_ns, now_ns);
    }
    g->written_ns = g->changed_ns = 0;
    g->revision = k->revision;
    g->exact = false;
}

void mirror_invalidate_times(struct mirror_keys *k, struct bytes key)
{
    for (size_t size = 1; size <= key.size && size <= GROUP_SIZE_MAX; size++) {
        struct mirror_group *g =
            key.data[size - 1] == '/'
                ? mirror_group_find(k, (struct bytes){key.data, size})
                : NULL;
        if (g != NULL) {
            g->revision = k->revision;
            g->exact = false;
        }
    }
}

void mirror_invalidate_all_times(struct mirror_keys *k)
{
    for (size_t i = 0; i < k->groups.buckets_count; i++) {
        for (struct hmap_node *at = k->groups.buckets[i]; at != NULL;
             at = at->next) {
            struct mirror_group *g =
                container_of(at, struct mirror_group, node);
            g->revision = 0;
            g->exact = false;
        }
    }
}

static void group_end(struct mirror_keys *k, struct bytes name)
{
    struct mirror_group *g = mirror_group_find(k, name);
    if (g != NULL) {
        hmap_remove(&k->groups, &g->node);
        free(g);
    }
}

/* Updates the parent directories of a key that is being added (`is_added`) or
 * removed. The key must not be in the copy during the call. Returns how many
 * directories appear or disappear. */
static uint32_t groups_changed(struct mirror_keys *k, struct bytes key,
                               bool is_added, int64_t now_ns)
{
    uint32_t count = 0;
    bool marker = key.size > 0 && key.data[key.size - 1] == '/';
    size_t size = key.size < GROUP_SIZE_MAX ? key.size : GROUP_SIZE_MAX;
    for (; size > 0 && count < LEVELS_MAX; size--) {
        const struct bytes name = {key.data, size};
        if (key.data[size - 1] != '/') {
            continue;
        }
        const bool others = mirror_has_below(k, name);
        if (others || is_added) {
            if (!others || !marker) {
                group_touch(k, name, now_ns);
            }
        } else {
            group_end(k, name);
        }
        if (others) {
            break;
        }
        marker = false;
        count++;
    }
    return count;
}

/* --- caching and evicting values --- */

bool mirror_has_value(const struct mirror_entry *e)
{
    return e->size == 0 || (e->value != NULL && e->value_base == 0);
}

void mirror_drop_value(struct mirror_keys *k, struct mirror_entry *e)
{
    e->value_base = 0;
    if (e->value != NULL) {
        k->recent_size -= e->value->size;
        list_remove(&e->recent);
        payload_drop(e->value);
        e->value = NULL;
    }
}

static void keep(struct mirror_keys *k, struct mirror_entry *e,
                 struct payload *value)
{
    e->value = value;
    k->recent_size += value->size;
    list_push(&k->recent, &e->recent);
    while (!k->keeps_all && k->recent_size > MIRROR_VALUES_SIZE_MAX &&
           k->recent.next != &e->recent) {
        mirror_drop_value(
            k, container_of(k->recent.next, struct mirror_entry, recent));
    }
}

void mirror_keep_value(struct mirror_keys *k, struct mirror_entry *e,
                       struct bytes value)
{
    must(value.size == e->size);
    mirror_drop_value(k, e);
    if (value.size > 0) {
        keep(k, e, payload_copy_of(value));
    }
}

void mirror_extend_value(struct mirror_keys *k, struct mirror_entry *e,
                         uint64_t shared, struct bytes rest)
{
    struct payload *value = NULL;
    if (e->value != NULL && shared <= e->value->size) {
        value = payload_new((size_t)shared + rest.size);
        memcpy(value->data, e->value->data, (size_t)shared);
        if (rest.size > 0) {
            memcpy(value->data + shared, rest.data, rest.size);
        }
    }
    mirror_drop_value(k, e);
    if (value != NULL && value->size == e->size &&
        crc32c(0, payload_bytes(value)) == e->sum) {
        keep(k, e, value);
    } else {
        payload_drop(value);
    }
}

/* --- adding, updating and removing keys --- */

void mirror_set_attrs(struct mirror_entry *e, struct bytes attrs)
{
    payload_drop(e->attrs);
    e->attrs = attrs.size > 0 ? payload_copy_of(attrs) : NULL;
    e->attrs_older = false;
}

bool mirror_is_version(const struct mirror_entry *e, const struct kv_item *item)
{
    return e->mod_revision == item->mod_revision &&
           e->create_revision == item->create_revision &&
           e->version == item->version && e->lease == item->lease &&
           e->size == item->value_size && e->sum == item->value_sum &&
           (item->ino == 0 ||
            (e->mtime_ns == item->mtime_ns &&
             bytes_equal(payload_bytes(e->attrs), item->attrs)));
}

bool mirror_offer_value(struct mirror_keys *k, struct mirror_entry *e,
                        const struct kv_item *item)
{
    const bool is_wanted = e != NULL && !mirror_has_value(e) &&
                           mirror_is_version(e, item) &&
                           item->value.size == e->size;
    if (is_wanted) {
        mirror_keep_value(k, e, item->value);
    }
    return is_wanted;
}

static struct mirror_entry *entry_new(struct mirror_keys *k, struct bytes key)
{
    struct mirror_entry *e = xcalloc(1, sizeof *e + key.size);
    memcpy(e->key, key.data, key.size);
    e->node.key = (struct bytes){e->key, key.size};
    list_init(&e->recent);
    must(omap_insert(&k->entries, &e->node) == NULL);
    return e;
}

/* Assigns inode numbers to the directories that adding the item's key has
 * created; `made` is their count. This is needed because events carry no inode
 * number for a directory without a marker. A directory keeps its number when a
 * marker is added or deleted. While the keys are first loaded, the numbers
 * depend only on the names, so they are the same at every mount. */
static void number_groups(struct mirror_keys *k, const struct kv_item *item,
                          uint32_t made)
{
    const uint64_t seed = k->loads ? UINT64_MAX : (uint64_t)item->mod_revision;
    const struct bytes key = item->key;
    for (size_t size = key.size; size > 0 && made > 0; size--) {
        const struct bytes name = {key.data, size};
        struct mirror_group *g =
            key.data[size - 1] == '/' ? mirror_group_find(k, name) : NULL;
        if (g != NULL) {
            g->ino =
                size == key.size ? item->ino : hash_bytes(name, seed) >> 12;
            made--;
        }
    }
}

uint32_t mirror_set(struct mirror_keys *k, const struct kv_item *item,
                    int64_t now_ns, bool same_bytes, struct mirror_entry **ret)
{
    struct mirror_entry *e = mirror_find(k, item->key);
    uint32_t made = 0;
    if (e == NULL) {
        made = groups_changed(k, item->key, true, now_ns);
        e = entry_new(k, item->key);
    }
    if (item->ino != 0) { /* a keelfs member sends times and attributes */
        /* A directory takes the inode number of its marker if the marker
         * replaces another one, or is loaded after other keys of the
         * directory. */
        const bool replaced = (e->ino != 0 || k->loads) &&
                              e->ino != item->ino &&
                              mirror_group_find(k, item->key) != NULL;
        number_groups(k, item, replaced ? 1 : made);
        e->mtime_ns = item->mtime_ns;
        e->written_ns = item->written_ns;
        e->changed_ns = item->changed_ns;
        mirror_set_attrs(e, item->attrs);
        e->attrs_older = item->attrs_older;
    } else if (!same_bytes) {
        e->mtime_ns = later(e->mtime_ns, now_ns);
        e->attrs_older = e->attrs != NULL;
    }
    e->ino = item->ino;
    if (e->value == NULL || item->value_size == 0 ||
        e->create_revision != item->create_revision) {
        mirror_drop_value(k, e);
    } else if (e->value_base == 0) {
        /* Keep the old value: if the change was an append, only the added bytes
         * need to be fetched. */
        e->value_base = e->mod_revision;
    }
    e->create_revision = item->create_revision;
    e->mod_revision = item->mod_revision;
    e->version = item->version;
    e->lease = item->lease;
    e->size = item->value_size;
    e->sum = item->value_sum;
    *ret = e;
    return made;
}

static void entry_free(struct mirror_keys *k, struct mirror_entry *e)
{
    mirror_drop_value(k, e);
    payload_drop(e->attrs);
    free(e);
}

uint32_t mirror_remove(struct mirror_keys *k, struct mirror_entry *e,
                       int64_t now_ns)
{
    omap_remove(&k->entries, &e->node);
    const uint32_t gone = groups_changed(k, e->node.key, false, now_ns);
    entry_free(k, e);
    return gone;
}

void mirror_keys_fini(struct mirror_keys *k)
{
    struct omap_node *node;
    struct hmap_node *group;
    while ((node = omap_first(&k->entries)) != NULL) {
        omap_remove(&k->entries, node);
        entry_free(k, entry_of(node));
    }
    while ((group = hmap_any(&k->groups)) != NULL) {
        hmap_remove(&k->groups, group);
        free(container_of(group, struct mirror_group, node));
    }
    hmap_fini(&k->groups);
}

/* --- answering range requests --- */

struct kv_item mirror_item(const struct mirror_entry *e)
{
    const uint64_t hash = hash_bytes(e->node.key, (uint64_t)e->create_revision);
    return (struct kv_item){.key = e->node.key,
                            .value_size = e->size,
                            .value_sum = e->sum,
                            .create_revision = e->create_revision,
                            .mod_revision = e->mod_revision,
                            .version = e->version,
                            .lease = e->lease,
                            .ino = e->ino != 0 ? e->ino
                                   : hash != 0 ? hash
                                               : 1,
                            .mtime_ns = e->mtime_ns,
                            .written_ns = e->written_ns,
                            .changed_ns = e->changed_ns,
                            .attrs_older = e->attrs_older,
                            .attrs = payload_bytes(e->attrs)};
}

static struct kv_item item_of_group(const struct mirror_keys *k,
                                    struct bytes name)
{
    const struct mirror_group *g = mirror_group_find(k, name);
    const struct mirror_entry *marker = mirror_find(k, name);
    return (struct kv_item){
        .key = name,
        .group = true,
        .ino = g != NULL && g->ino != 0 ? g->ino
               : marker != NULL         ? marker->ino
                                        : 0,
        .mtime_ns = g == NULL ? 0 : g->mtime_ns,
        .written_ns = g == NULL ? 0 : g->written_ns,
        .changed_ns = g == NULL ? 0 : g->changed_ns,
        .attrs = marker == NULL ? BYTES_NONE : payload_bytes(marker->attrs)};
}

bool mirror_peek(const struct mirror_keys *k, struct bytes key,
                 struct kv_item *ret)
{
    if (key.size > 0 && key.data[key.size - 1] == '/') {
        *ret = item_of_group(k, key);
        ret->key = BYTES_NONE;
        return mirror_has_below(k, key);
    }
    const struct mirror_entry *e = mirror_find(k, key);
    if (e != NULL) {
        *ret = mirror_item(e);
        ret->key = BYTES_NONE;
    }
    return e != NULL;
}

/* A grouped range request returns one item for all keys of a subdirectory.
 * Returns the subdirectory that stands for `key`, or an empty name if the key
 * is returned as an item of its own. */
static struct bytes group_of(const struct kv_range_spec *spec, struct bytes key)
{
    if (!spec->grouped || spec->group_from >= key.size) {
        return BYTES_NONE;
    }
    const uint8_t *slash =
        memchr(key.data + spec->group_from, '/', key.size - spec->group_from);
    return slash == NULL
               ? BYTES_NONE
               : (struct bytes){key.data, (size_t)(slash - key.data) + 1};
}

/* Returns the first entry that sorts after all keys of the directory. */
static struct omap_node *first_after(const struct mirror_keys *k,
                                     struct bytes group)
{
    scoped_buf end = {0};
    buf_append(&end, group);
    end.data[end.size - 1]++; /* the last byte is '/': no overflow */
    struct omap_node *node = omap_from(&k->entries, buf_bytes(&end));
    return node;
}

struct items {
    struct kv_item *all;
    size_t count, capacity;
};

static void add_item(struct arena *a, struct items *to, struct kv_item item)
{
    to->all = arena_grow(a, to->all, to->count, &to->capacity, sizeof *to->all);
    to->all[to->count++] = item;
}

/* Returns the value, and marks it as recently used. */
static struct bytes value_of(struct mirror_keys *k, struct mirror_entry *e)
{
    if (e->value != NULL) {
        mirror_note_read(k, e);
        list_remove(&e->recent);
        list_push(&k->recent, &e->recent);
    }
    return payload_bytes(e->value);
}

bool mirror_query(struct mirror_keys *k, struct arena *a,
                  const struct kv_range_spec *spec, struct kv_range_result *ret)
{
    struct items items = {0};
    struct omap_node *node = omap_from(&k->entries, spec->keys.key);
    *ret = (struct kv_range_result){0};
    while (node != NULL && keys_contain(&spec->keys, node->key)) {
        const struct bytes group = group_of(spec, node->key);
        const bool full = spec->limit > 0 && items.count == (size_t)spec->limit;
        ret->more |= full;
        if (full && spec->count_bounded) {
            break;
        }
        ret->count++;
        if (!full && !spec->count_only) {
            struct mirror_entry *e = entry_of(node);
            struct kv_item item =
                group.size > 0 ? item_of_group(k, group) : mirror_item(e);
            if (group.size == 0 && !spec->keys_only) {
                if (!mirror_has_value(e)) {
                    return false;
                }
                item.value = value_of(k, e);
            }
            add_item(a, &items, item);
        }
        node = group.size > 0 ? first_after(k, group) : omap_next(node);
    }
    ret->items = items.all;
    ret->items_count = items.count;
    return true;
}
