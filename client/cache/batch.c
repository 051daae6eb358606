/* The changes that the mirror receives are collected in batches. A batch is
 * applied to the mirror after its values have been fetched and saved to disk:
 *
 *   open --the previous batch is done--> fetching --> saving --> applied
 *
 * So the mirror serves only states that are complete and already on disk. */

#include "client/cache/internal.h"
#include "client/client.h"
#include "lib/base/hash/crc32c.h"
#include "lib/kv/locks.h"

#define FETCHES_MAX   32
#define OPEN_SIZE_MAX ((size_t)16 << 20)

struct fetch {
    struct list link;
    struct kv_range range;
    /* NULL if the batch that started this fetch was dropped. */
    struct cache *cache;
    struct kv_item *item;
    uint8_t key[];
};

static struct cache *cache_of(struct mirror_gate *gate)
{
    return container_of(gate, struct cache, gate);
}

static struct cache_change *change_of(struct omap_node *node)
{
    return container_of(node, struct cache_change, node);
}

static void batch_free(struct cache_batch *b)
{
    if (b != NULL) {
        arena_fini(&b->arena);
        free(b);
    }
}

static void hold_events(struct cache *c, bool hold)
{
    if (c->holds_events != hold) {
        c->holds_events = hold;
        client_hold_events(c->mirror->options.client, hold);
    }
}

/* --- receiving changes from the mirror's watch --- */

static struct cache_batch *open_batch(struct cache *c)
{
    if (c->open == NULL) {
        c->open = xcalloc(1, sizeof *c->open);
    }
    loop_hook_want(&c->hook);
    return c->open;
}

static void on_events(struct mirror_gate *gate, const struct kv_event *events,
                      size_t count, struct kv_header header)
{
    struct cache_batch *b = open_batch(cache_of(gate));
    struct arena *a = &b->arena;
    for (size_t i = 0; i < count; i++) {
        b->events = arena_grow(a, b->events, b->events_count,
                               &b->events_capacity, sizeof b->events[0]);
        struct kv_event *e = &b->events[b->events_count++];
        *e = events[i];
        struct bytes *const fields[] = {&e->item.key,   &e->item.value,
                                        &e->item.attrs, &e->item.author,
                                        &e->moved_from, &e->moved_to};
        for (size_t f = 0; f < count_of(fields); f++) {
            *fields[f] = arena_copy(a, *fields[f]);
        }
        e->prev = NULL;
    }
    b->header = header;
    hold_events(cache_of(gate), a->asked_bytes > OPEN_SIZE_MAX);
}

static void on_progress(struct mirror_gate *gate, int64_t revision)
{
    open_batch(cache_of(gate))->progress = revision;
}

static void on_load(struct mirror_gate *gate)
{
    open_batch(cache_of(gate))->is_load = true;
}

static void drop(struct mirror_gate *gate)
{
    struct cache *c = cache_of(gate);
    struct list *link;
    while ((link = list_pop(&c->fetches)) != NULL) {
        struct fetch *f = container_of(link, struct fetch, link);
        f->cache = NULL;
        kv_cancel(c->mirror->remote, &f->range.call);
    }
    c->fetches_count = 0;
    /* If the batch c->busy, dropped below, was already sent to the process that
     * writes the cache file, the file holds a newer state than the mirror. */
    c->is_saved &= c->busy == NULL || !c->busy->is_sent;
    batch_free(c->open);
    batch_free(c->busy);
    c->open = c->busy = NULL;
    hold_events(c, false);
}

void cache_batches_init(struct cache *c)
{
    list_init(&c->fetches);
    c->gate.on_events = on_events;
    c->gate.on_progress = on_progress;
    c->gate.on_load = on_load;
    c->gate.drop = drop;
}

/* --- the keys that a batch changes --- */

static struct cache_change *add_change(struct cache *c, struct bytes key,
                                       struct kv_item *item)
{
    struct cache_batch *b = c->busy;
    if (kv_is_lock(key) || !keys_contain(&c->mirror->options.keys[0], key)) {
        return NULL;
    }
    struct omap_node *node = omap_find(&b->changes, key);
    if (node == NULL) {
        node = arena_get_zeroed(&b->arena, sizeof(struct cache_change));
        node->key = arena_copy(&b->arena, key);
        must(omap_insert(&b->changes, node) == NULL);
        const struct mirror_entry *e = mirror_find(&c->mirror->keys, key);
        if (e != NULL) {
            const struct kv_item old = mirror_item(e);
            b->size -= cache_size_of(&old);
        }
    } else if (change_of(node)->item != NULL) {
        b->size -= cache_size_of(change_of(node)->item);
    }
    change_of(node)->item = item;
    b->size += item != NULL ? cache_size_of(item) : 0;
    return change_of(node);
}

static void add_load(struct cache *c)
{
    struct mirror *m = c->mirror;
    c->busy->revision = m->load_revision;
    for (struct omap_node *node = omap_first(&m->keys.entries);
         node != NULL && !m->skips_keys; node = omap_next(node)) {
        if (container_of(node, struct mirror_entry, node)->load != m->load) {
            (void)add_change(c, node->key, NULL);
        }
    }
    for (size_t i = 0; i < m->difference.count; i++) {
        struct kv_item *item = &m->difference.items[i];
        (void)add_change(c, item->key, item);
    }
}

/* Adds to the batch each key whose value the mirror has evicted, so that the
 * value is fetched again. Used when the state fits into cache_max again. */
static void add_refills(struct cache *c)
{
    struct cache_batch *b = c->busy;
    for (struct omap_node *node = omap_first(&c->mirror->keys.entries);
         node != NULL; node = omap_next(node)) {
        const struct mirror_entry *e =
            container_of(node, struct mirror_entry, node);
        if (!mirror_has_value(e) && !kv_is_lock(node->key) &&
            omap_find(&b->changes, node->key) == NULL) {
            struct kv_item *item = arena_get(&b->arena, sizeof *item);
            *item = cache_item_of(e);
            add_change(c, node->key, item)->is_refill = true;
        }
    }
}

static void begin(struct cache *c)
{
    struct cache_batch *b = c->busy = open_batch(c);
    c->open = NULL;
    hold_events(c, false);
    b->size = c->size;
    b->revision = c->mirror->revision;
    for (size_t i = 0; i < b->events_count; i++) {
        struct kv_event *e = &b->events[i];
        (void)add_change(c, e->item.key,
                         e->type == KV_EVENT_PUT ? &e->item : NULL);
        b->revision = e->item.mod_revision;
    }
    if (b->is_load) {
        add_load(c);
    }
    if (b->size <= c->options.size_max) {
        c->mirror->keys.keeps_all = true;
        if (!c->is_complete) {
            add_refills(c);
        }
        b->next_fetch = omap_first(&b->changes);
    }
}

/* --- fetching a batch's values --- */

static bool accept_value(struct cache *c, const struct fetch *f)
{
    const struct kv_range_result *r = &f->range.result;
    const struct mirror_entry *e = mirror_find(&c->mirror->keys, f->item->key);
    const struct bytes base = e != NULL ? payload_bytes(e->value) : BYTES_NONE;
    if (r->items_count != 1 || r->value_offset > base.size ||
        r->items[0].mod_revision != f->item->mod_revision ||
        r->value_offset + r->items[0].value.size != f->item->value_size) {
        return false;
    }
    uint8_t *value = arena_get(&c->busy->arena, (size_t)f->item->value_size);
    if (r->value_offset > 0) {
        memcpy(value, base.data, (size_t)r->value_offset);
    }
    if (r->items[0].value.size > 0) {
        memcpy(value + r->value_offset, r->items[0].value.data,
               r->items[0].value.size);
    }
    f->item->value = (struct bytes){value, (size_t)f->item->value_size};
    return crc32c(0, f->item->value) == f->item->value_sum;
}

static void fetched(struct kv_call *call)
{
    struct fetch *f = container_of(call, struct fetch, range.call);
    struct cache *c = f->cache;
    if (c != NULL) {
        list_remove(&f->link);
        c->fetches_count--;
        loop_hook_want(&c->hook);
        if (call->status != ST_OK) {
            cache_on_response(&c->gate, call->status);
            mirror_on_gap(c->mirror); /* drops the batch, and retries */
        } else if (!accept_value(c, f)) {
            c->mirror->is_intact = false;
            mirror_on_gap(c->mirror);
        }
    }
    free(f);
}

static void fetch(struct cache *c, struct kv_item *item)
{
    struct mirror *m = c->mirror;
    const struct mirror_entry *e = mirror_find(&m->keys, item->key);
    const bool has_base = m->is_intact && e != NULL && mirror_has_value(e) &&
                          e->create_revision == item->create_revision;
    struct fetch *f = xcalloc(1, sizeof *f + item->key.size);
    memcpy(f->key, item->key.data, item->key.size);
    f->cache = c;
    f->item = item;
    f->range = (struct kv_range){
        .call = {.done = fetched},
        .spec = {.keys = {.key = {f->key, item->key.size}},
                 .revision = c->busy->revision,
                 .serializable = true,
                 .value_base = has_base ? e->mod_revision : 0}};
    list_push(&c->fetches, &f->link);
    c->fetches_count++;
    kv_range(m->remote, &f->range);
}

/* --- applying a batch --- */

static void apply(struct cache *c)
{
    struct mirror *m = c->mirror;
    struct cache_batch *b = c->busy;
    const bool fits = b->size <= c->options.size_max;
    if (!fits && c->size <= c->options.size_max) {
        cache_log(c, true, CACHE_TOO_LARGE_TEXT, (unsigned long long)b->size,
                  (unsigned long long)c->options.size_max);
    }
    c->busy = NULL;
    c->size = b->size;
    m->keys.keeps_all = c->is_complete = fits;
    for (struct omap_node *node = omap_first(&b->changes); node != NULL;
         node = omap_next(node)) {
        if (change_of(node)->is_refill) {
            mirror_keep_value(&m->keys, mirror_find(&m->keys, node->key),
                              change_of(node)->item->value);
        }
    }
    if (b->is_load) {
        mirror_apply_load(m);
    } else if (b->events_count > 0) {
        mirror_apply_events(m, b->events, b->events_count, b->header);
    }
    mirror_apply_progress(m, b->progress);
    batch_free(b);
}

bool cache_advance(void *cache)
{
    struct cache *c = cache;
    if (c->mirror->state == MIRROR_STOPPED || c->writer.is_busy) {
        return false;
    }
    if (c->gate.is_refused && cache_save(c, NULL)) {
        return false;
    }
    if (c->busy == NULL) {
        if (c->open == NULL && !cache_file_is_due(c)) {
            return false;
        }
        begin(c);
    }
    struct cache_batch *b = c->busy;
    for (; b->next_fetch != NULL && c->fetches_count < FETCHES_MAX;
         b->next_fetch = omap_next(b->next_fetch)) {
        struct kv_item *item = change_of(b->next_fetch)->item;
        if (item != NULL && item->value.size != item->value_size) {
            fetch(c, item);
        }
    }
    if (c->fetches_count > 0) {
        return false;
    }
    if (!b->is_sent && cache_save(c, b)) {
        b->is_sent = true;
        return false;
    }
    apply(c);
    return true;
}
