#include "client/mirror/past.h"

#include "client/mirror/internal.h"
#include "lib/kv/prefix.h"

#define CONFIRMED_NS (1000 * MS_NS)
#define IDLE_NS      (10 * CONFIRMED_NS)
#define BYTES_MAX    ((uint64_t)32 << 20) /* about 100,000 names */

enum fact_kind { FACT_REVISION, FACT_KEY, FACT_GROUP, FACT_LISTING };

struct fact {
    struct omap_node node; /* by revision, kind and name */
    union {
        int64_t confirmed_ns;          /* FACT_REVISION */
        struct mirror_past_name *name; /* FACT_KEY, FACT_GROUP; NULL: absent */
        /* FACT_LISTING: each of the directory's entries in this range has a
         * fact of its own. */
        struct kv_keys listed;
    };
};

void mirror_past_clear(struct mirror_past *p)
{
    mirror_past_drop_values(p);
    arena_fini(&p->arena);
    *p = (struct mirror_past){0};
}

void mirror_past_expire(struct mirror_past *p)
{
    if (loop_boot_ns() - p->confirmed_ns >= IDLE_NS) {
        mirror_past_clear(p);
    }
}

static void put_id(struct buf *to, int64_t revision, enum fact_kind kind,
                   struct bytes name)
{
    buf_append(to, (struct bytes){(const uint8_t *)&revision, sizeof revision});
    buf_append_byte(to, (uint8_t)kind);
    buf_append(to, name);
}

static struct fact *find(const struct mirror_past *p, int64_t revision,
                         enum fact_kind kind, struct bytes name)
{
    scoped_buf id = {0};
    put_id(&id, revision, kind, name);
    return (struct fact *)omap_find(&p->facts, buf_bytes(&id));
}

static struct fact *find_or_add(struct mirror_past *p, int64_t revision,
                                enum fact_kind kind, struct bytes name)
{
    struct fact *f = find(p, revision, kind, name);
    if (f == NULL) {
        scoped_buf id = {0};
        put_id(&id, revision, kind, name);
        f = arena_get_zeroed(&p->arena, sizeof *f);
        f->node.key = arena_copy(&p->arena, buf_bytes(&id));
        (void)omap_insert(&p->facts, &f->node);
    }
    return f;
}

/* --- the kinds of reads --- */

enum read_kind { READS_OTHER, READS_KEY, READS_GROUP, READS_LISTING };

static bool is_ordinary(const struct kv_range_spec *s)
{
    const bool filters = s->min_mod_revision != 0 || s->max_mod_revision != 0 ||
                         s->min_create_revision != 0 ||
                         s->max_create_revision != 0;
    const bool has_extras = s->authors || s->quota || s->time_ns != 0;
    return !s->count_only && !filters && !has_extras &&
           s->sort_order == KV_SORT_NONE;
}

static bool ends_with_directory(struct kv_keys keys, struct bytes directory)
{
    scoped_arena arena = {0};
    return mirror_is_marker(directory) &&
           bytes_equal(keys.end, prefix_end(&arena, directory));
}

static enum read_kind kind_of(const struct kv_range_spec *s)
{
    const struct bytes key = s->keys.key;
    if (!s->keys_only || !is_ordinary(s)) {
        return READS_OTHER;
    }
    if (!s->grouped) {
        return keys_single(&s->keys) ? READS_KEY : READS_OTHER;
    }
    if (s->group_from + 1 == key.size && ends_with_directory(s->keys, key)) {
        return READS_GROUP;
    }
    return s->group_from <= key.size &&
                   ends_with_directory(s->keys,
                                       (struct bytes){key.data, s->group_from})
               ? READS_LISTING
               : READS_OTHER;
}

/* --- recording --- */

static void note_item(struct mirror_past *p, int64_t revision,
                      const struct kv_item *item)
{
    struct fact *f = find_or_add(
        p, revision, item->group ? FACT_GROUP : FACT_KEY, item->key);
    if (f->name == NULL) {
        f->name = arena_get(&p->arena, sizeof *f->name);
        struct kv_item *copy = &f->name->item;
        *copy = *item;
        copy->key = bytes_after(f->node.key, f->node.key.size - item->key.size);
        copy->attrs = arena_copy(&p->arena, item->attrs);
        copy->value = copy->author = BYTES_NONE;
    }
    f->name->is_requested = false;
}

/* Returns the first key after the item. */
static struct bytes end_of(struct arena *arena, const struct kv_item *item)
{
    scoped_buf end = {0};
    buf_append(&end, item->key);
    buf_append_byte(&end, 0);
    return item->group ? prefix_end(arena, item->key)
                       : arena_copy(arena, buf_bytes(&end));
}

static void note_page(struct mirror_past *p, const struct kv_range_spec *spec,
                      const struct kv_range_result *r)
{
    const struct bytes from = spec->keys.key;
    if (r->more && r->items_count == 0) {
        return;
    }
    for (size_t i = 0; i < r->items_count; i++) {
        /* A page that begins inside a group may lack that group's marker. */
        if (bytes_compare(r->items[i].key, from) >= 0) {
            note_item(p, spec->revision, &r->items[i]);
        }
    }
    const struct bytes end =
        r->more ? end_of(&p->arena, &r->items[r->items_count - 1])
                : arena_copy(&p->arena, spec->keys.end);
    struct kv_keys *listed =
        &find_or_add(p, spec->revision, FACT_LISTING,
                     (struct bytes){from.data, spec->group_from})
             ->listed;
    const bool continues = bytes_compare(listed->key, from) <= 0 &&
                           bytes_compare(from, listed->end) <= 0;
    if (!continues) {
        *listed = (struct kv_keys){arena_copy(&p->arena, from), end};
    } else if (bytes_compare(end, listed->end) > 0) {
        listed->end = end;
    }
}

void mirror_past_confirm(struct mirror *m, int64_t revision)
{
    struct mirror_past *p = &m->past;
    if (revision <= 0 || !mirror_is_native(m)) {
        return;
    }
    if (p->epoch != m->epoch || p->arena.size_bytes > BYTES_MAX) {
        mirror_past_clear(p);
        p->epoch = m->epoch;
    }
    p->confirmed_ns = loop_boot_ns();
    find_or_add(p, revision, FACT_REVISION, BYTES_NONE)->confirmed_ns =
        p->confirmed_ns;
}

void mirror_past_note(struct mirror *m, const struct kv_range_spec *spec,
                      const struct kv_range_result *result, bool in_txn)
{
    struct mirror_past *p = &m->past;
    const int64_t revision = spec->revision;
    const enum read_kind kind = kind_of(spec);
    if (revision <= 0 || kind == READS_OTHER || !mirror_is_native(m)) {
        return;
    }
    if (spec->serializable &&
        find(p, revision, FACT_REVISION, BYTES_NONE) == NULL) {
        return;
    }
    mirror_past_confirm(m, revision);
    if (kind != READS_LISTING && result->items_count == 0) {
        (void)find_or_add(p, revision,
                          kind == READS_KEY ? FACT_KEY : FACT_GROUP,
                          spec->keys.key);
    } else if (!in_txn && kind == READS_LISTING) {
        note_page(p, spec, result);
    } else if (kind != READS_LISTING &&
               (!in_txn || result->items[0].attrs.size > 0)) {
        note_item(p, revision, &result->items[0]);
    }
}

/* --- answering --- */

bool mirror_past_is_confirmed(const struct mirror *m, int64_t revision)
{
    const struct fact *f =
        revision > 0 && m->past.epoch == m->epoch && mirror_is_loaded(m)
            ? find(&m->past, revision, FACT_REVISION, BYTES_NONE)
            : NULL;
    return f != NULL && loop_boot_ns() - f->confirmed_ns < CONFIRMED_NS;
}

/* Whether a listing would have shown the key or group if it existed. */
static bool is_listed(const struct mirror_past *p,
                      const struct kv_range_spec *spec, enum read_kind kind)
{
    const struct bytes key = spec->keys.key;
    struct bytes directory = {key.data, key.size - (kind == READS_GROUP)};
    while (directory.size > 0 && !mirror_is_marker(directory)) {
        directory.size--;
    }
    const struct fact *f = find(p, spec->revision, FACT_LISTING, directory);
    return f != NULL && keys_contain(&f->listed, key) &&
           (kind == READS_KEY ||
            bytes_compare(spec->keys.end, f->listed.end) <= 0);
}

bool mirror_past_find(const struct mirror *m, const struct kv_range_spec *spec,
                      struct kv_range_result *ret)
{
    const enum read_kind kind = kind_of(spec);
    if ((kind != READS_KEY && kind != READS_GROUP) ||
        !mirror_past_is_confirmed(m, spec->revision)) {
        return false;
    }
    const struct fact *f =
        find(&m->past, spec->revision,
             kind == READS_KEY ? FACT_KEY : FACT_GROUP, spec->keys.key);
    const struct kv_item *item =
        f != NULL && f->name != NULL ? &f->name->item : NULL;
    *ret = (struct kv_range_result){
        .items = item, .items_count = item != NULL, .count = item != NULL};
    return f != NULL || is_listed(&m->past, spec, kind);
}

struct mirror_past_name *mirror_past_file(const struct mirror *m,
                                          const struct kv_range_spec *spec)
{
    const bool reads_value = !spec->keys_only && !spec->grouped &&
                             keys_single(&spec->keys) && is_ordinary(spec);
    const struct fact *f =
        reads_value ? find(&m->past, spec->revision, FACT_KEY, spec->keys.key)
                    : NULL;
    return f != NULL ? f->name : NULL;
}

struct mirror_past_name *mirror_past_file_from(const struct mirror_past *p,
                                               int64_t revision,
                                               struct bytes key)
{
    scoped_buf id = {0};
    put_id(&id, revision, FACT_KEY, key);
    const struct bytes files = {id.data, id.size - key.size};
    for (struct omap_node *at = omap_from(&p->facts, buf_bytes(&id));
         at != NULL && bytes_starts_with(at->key, files); at = omap_next(at)) {
        const struct fact *f = container_of(at, struct fact, node);
        if (f->name != NULL) {
            return f->name;
        }
    }
    return NULL;
}
