/* Collects the differences between the mirror's copy of the keys and the
 * cluster's keys while those are loaded again, and applies the differences when
 * the load is complete. Watchers then get the same events as a member's own
 * mount gets after a snapshot (store/watch/difference.h): first the deletions,
 * then the puts in order of revision. */

#include "client/mirror/internal.h"
#include "lib/base/clock.h"
#include "lib/kv/locks.h"

void mirror_difference_clear(struct mirror_difference *d)
{
    arena_fini(&d->arena);
    *d = (struct mirror_difference){0};
}

void mirror_difference_add(struct mirror_difference *d,
                           const struct kv_item *item)
{
    d->items = arena_grow(&d->arena, d->items, d->count, &d->capacity,
                          sizeof d->items[0]);
    struct kv_item *to = &d->items[d->count++];
    *to = *item;
    to->key = arena_copy(&d->arena, item->key);
    to->attrs = arena_copy(&d->arena, item->attrs);
    const bool keeps_value =
        kv_is_lock(item->key) || d->arena.asked_bytes < MIRROR_VALUES_SIZE_MAX;
    to->value = keeps_value ? arena_copy(&d->arena, item->value) : BYTES_NONE;
}

static int by_revision(const void *one, const void *other)
{
    const struct kv_item *a = one, *b = other;
    return a->mod_revision != b->mod_revision
               ? (a->mod_revision < b->mod_revision ? -1 : 1)
               : bytes_compare(a->key, b->key);
}

struct deletions {
    struct kv_event *all;
    size_t count, capacity;
};

static struct kv_event *add_deletion(struct mirror *m, struct deletions *to,
                                     const struct mirror_entry *e,
                                     int64_t now_ns)
{
    struct arena *a = &m->difference.arena;
    /* A deletion must have a higher revision than the version that it removes,
     * even if a restore has lowered the cluster's revision. */
    const int64_t revision =
        (m->revision > e->mod_revision ? m->revision : e->mod_revision) + 1;
    to->all = arena_grow(a, to->all, to->count, &to->capacity, sizeof *to->all);
    to->all[to->count] =
        (struct kv_event){.type = KV_EVENT_DELETE,
                          .item = {.key = arena_copy(a, e->node.key),
                                   .mod_revision = revision,
                                   .ino = mirror_item(e).ino,
                                   .mtime_ns = now_ns},
                          .summary = true};
    return &to->all[to->count++];
}

/* Returns true if the key must be reported as deleted and created again.
 * Watchers require a key's revision to increase for as long as the key
 * exists. */
static bool is_replaced(const struct mirror_entry *old,
                        const struct kv_item *item)
{
    return old->create_revision != item->create_revision ||
           old->mod_revision >= item->mod_revision;
}

static struct mirror_entry *entry_at(struct omap_node *node)
{
    return node != NULL ? container_of(node, struct mirror_entry, node) : NULL;
}

static void remove_entry(struct mirror *m, struct deletions *gone,
                         struct mirror_entry *e, int64_t now_ns)
{
    m->is_intact &= kv_is_lock(e->node.key);
    struct kv_event *event = add_deletion(m, gone, e, now_ns);
    event->groups_changed = mirror_remove(&m->keys, e, now_ns);
}

/* Finds the directories that were removed or moved away: their marker key is
 * gone, or has another inode number or create revision. Deletes the changed
 * keys in those directories before any put is applied. If another directory has
 * taken the name, watchers then see it as newly created. */
static void remove_replaced_directories(struct mirror *m,
                                        struct deletions *gone, int64_t now_ns)
{
    const struct mirror_difference *d = &m->difference;
    for (size_t i = 0; i < d->count; i++) {
        struct mirror_entry *old = mirror_find(&m->keys, d->items[i].key);
        if (old != NULL && (old->ino != 0 ? old->ino == d->items[i].ino
                                          : old->create_revision ==
                                                d->items[i].create_revision)) {
            old->survived_load = m->load;
        }
    }
    struct bytes directory = BYTES_NONE;
    struct mirror_entry *next =
        m->skips_keys ? NULL : entry_at(omap_first(&m->keys.entries));
    while (next != NULL) {
        struct mirror_entry *e = next;
        const struct bytes key = e->node.key;
        next = entry_at(omap_next(&e->node));
        if (e->load == m->load) {
            continue;
        }
        if (directory.size == 0 || !bytes_starts_with(key, directory)) {
            const bool ends = key.size > 1 && key.data[key.size - 1] == '/' &&
                              e->survived_load != m->load;
            directory =
                ends ? arena_copy(&m->difference.arena, key) : BYTES_NONE;
        }
        if (directory.size > 0) {
            remove_entry(m, gone, e, now_ns);
        }
    }
}

static void remove_unseen(struct mirror *m, struct deletions *gone,
                          int64_t now_ns)
{
    struct omap_node *node = omap_from(
        &m->keys.entries, m->skips_keys ? KV_LOCKS_PREFIX : BYTES_NONE);
    while (node != NULL && (!m->skips_keys || kv_is_lock(node->key))) {
        struct mirror_entry *e = container_of(node, struct mirror_entry, node);
        node = omap_next(node);
        if (e->load != m->load) {
            remove_entry(m, gone, e, now_ns);
        }
    }
}

void mirror_difference_apply(struct mirror *m)
{
    struct mirror_difference *d = &m->difference;
    const int64_t now_ns = clock_ns(CLOCK_REALTIME);
    struct kv_event *puts = xcalloc(d->count + 1, sizeof *puts);
    struct deletions gone = {0};
    if (d->count > 1) {
        qsort(d->items, d->count, sizeof d->items[0], by_revision);
    }
    remove_replaced_directories(m, &gone, now_ns);
    /* Apply the puts before the remaining deletions, so that a directory with
     * keys both before and after the load never becomes empty. */
    for (size_t i = 0; i < d->count; i++) {
        const struct kv_item *item = &d->items[i];
        struct mirror_entry *old = mirror_find(&m->keys, item->key);
        if (old != NULL && old->load == m->load) {
            /* The server sent this key twice. Only events of type KV_EVENT_PUT
             * are delivered below, so this type suppresses the duplicate. */
            puts[i].type = KV_EVENT_DELETE;
            continue;
        }
        const bool is_new = old == NULL || is_replaced(old, item);
        if (old != NULL && is_new) {
            (void)add_deletion(m, &gone, old, now_ns);
        }
        /* With stock etcd, attributes exist only in the copy. They are kept
         * after a restore, but dropped if the key was deleted and recreated. */
        if (old != NULL && old->create_revision != item->create_revision) {
            mirror_set_attrs(old, BYTES_NONE);
        }
        if (old != NULL) {
            mirror_drop_value(&m->keys, old);
        }
        puts[i] = mirror_put(m, item, NULL, now_ns);
        puts[i].attrs_only = false;
        puts[i].summary = is_new;
        mirror_find(&m->keys, item->key)->load = m->load;
    }
    remove_unseen(m, &gone, now_ns);
    mirror_notify(m, gone.all, gone.count, NULL);
    size_t count = 0;
    for (size_t i = 0; i < d->count; i++) {
        if (puts[i].type == KV_EVENT_PUT) {
            puts[count++] = puts[i];
        }
    }
    mirror_notify(m, puts, count, NULL);
    free(puts);
    mirror_difference_clear(d);
}
