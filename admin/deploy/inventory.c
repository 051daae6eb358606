#include "admin/deploy/inventory.h"

#include <stdio.h>
#include <stdlib.h>

#include "lib/kv/prefix.h"

#define RUN_MAX 256 /* reports in one read */

static struct bytes key_of(struct inventory c, struct arena *arena,
                           const char *name)
{
    char key[256];
    (void)snprintf(key, sizeof key, "/deploy/%s/%s", c.service, name);
    return arena_copy(arena, bytes_of(key));
}

struct kv_keys inventory_folder(struct inventory c, struct arena *arena,
                                const char *folder)
{
    const struct bytes prefix = key_of(c, arena, folder);
    return (struct kv_keys){prefix, prefix_end(arena, prefix)};
}

static enum status list_keys(struct inventory c, struct kv_range_spec spec,
                             struct arena *arena, struct inventory_keys *ret,
                             struct fault *reterr)
{
    spec.keys_only = true;
    spec.limit = INVENTORY_KEYS_MAX;
    const enum status st = c.read(c.arg, spec, arena, ret, reterr);
    return st == ST_OK && ret->more
               ? fault_set(reterr, ST_TOO_MANY,
                           "%.*s has more than %d keys: delete some",
                           (int)spec.keys.key.size,
                           (const char *)spec.keys.key.data, INVENTORY_KEYS_MAX)
               : st;
}

/* --- reading the machines' reports --- */

static void add_machine(struct fleet *f, size_t prefix_size,
                        const struct kv_item *item)
{
    const struct bytes name = bytes_after(item->key, prefix_size);
    struct fleet_machine *m = &f->machines[f->count];
    m->name = arena_text(&f->arena, name);
    m->revision = item->mod_revision;
    m->time_ns = item->mtime_ns;
    report_parse(item->value, &m->report);
    f->count += strlen(m->name) == name.size && record_is_name(m->name);
}

/* Reads the reports without downloading oversized ones. It lists the keys with
 * their sizes, and then reads each range between two oversized values, all at
 * the same revision. */
static enum status read_fleet(struct inventory c, struct fleet *f,
                              struct fault *reterr)
{
    const struct kv_keys all = inventory_folder(c, &f->arena, "machines/");
    struct inventory_keys keys, run = {0};
    enum status st = list_keys(c, (struct kv_range_spec){.keys = all},
                               &f->arena, &keys, reterr);
    if (st != ST_OK) {
        return st;
    }
    f->revision = keys.revision;
    f->machines = arena_new(&f->arena, keys.count + 1, sizeof f->machines[0]);
    for (size_t i = 0, end; st == ST_OK && i < keys.count; i = end) {
        for (end = i; end < keys.count && end - i < RUN_MAX &&
                      keys.items[end].value_size <= REPORT_SIZE_MAX;) {
            end++;
        }
        const struct kv_range_spec spec = {
            .keys = {keys.items[i].key,
                     end < keys.count ? keys.items[end].key : all.end},
            .revision = keys.revision};
        if (end > i) {
            st = c.read(c.arg, spec, &f->arena, &run, reterr);
        }
        for (size_t j = 0; st == ST_OK && j < end - i && j < run.count; j++) {
            add_machine(f, all.key.size, &run.items[j]);
        }
        if (end == i) {
            add_machine(f, all.key.size, &keys.items[end++]);
        }
    }
    return st;
}

enum status inventory_fleet(struct inventory c, struct fleet *f,
                            struct fault *reterr)
{
    struct fleet next = {0};
    enum status st;
    while ((st = read_fleet(c, &next, reterr)) == ST_COMPACTED) {
        arena_fini(&next.arena);
        next = (struct fleet){0};
    }
    arena_fini(st == ST_OK ? &f->arena : &next.arena);
    if (st == ST_OK) {
        *f = next;
    }
    return st;
}

static int by_name(const void *name, const void *machine)
{
    return strcmp(name, ((const struct fleet_machine *)machine)->name);
}

const struct fleet_machine *inventory_find(const struct fleet *f,
                                           const char *name)
{
    return bsearch(name, f->machines, f->count, sizeof f->machines[0], by_name);
}

/* --- listing the attempts that have not succeeded --- */

static int newest_item_first(const void *a, const void *b)
{
    const int64_t x = ((const struct kv_item *)a)->mod_revision;
    const int64_t y = ((const struct kv_item *)b)->mod_revision;
    return (x < y) - (x > y);
}

enum status inventory_attempts(struct inventory c, struct arena *arena,
                               struct inventory_keys *ret, struct fault *reterr)
{
    const struct kv_range_spec spec = {
        .keys = inventory_folder(c, arena, INVENTORY_ATTEMPTS)};
    const enum status st = list_keys(c, spec, arena, ret, reterr);
    if (st == ST_OK && ret->count > 0) {
        struct kv_item *sorted = arena_new(arena, ret->count, sizeof *sorted);
        memcpy(sorted, ret->items, ret->count * sizeof *sorted);
        qsort(sorted, ret->count, sizeof *sorted, newest_item_first);
        ret->items = sorted;
    }
    return st;
}

/* --- listing the stored releases --- */

static int newest_first(const void *a, const void *b)
{
    const int64_t x = ((const struct stored_release *)a)->item->mod_revision;
    const int64_t y = ((const struct stored_release *)b)->item->mod_revision;
    return (x < y) - (x > y);
}

enum status inventory_releases(struct inventory c, struct arena *arena,
                               struct stored_release **ret, size_t *ret_count,
                               struct fault *reterr)
{
    const struct kv_range_spec spec = {
        .keys = inventory_folder(c, arena, "releases/"), .authors = true};
    struct inventory_keys r;
    const enum status st = list_keys(c, spec, arena, &r, reterr);
    struct stored_release *all = arena_new(arena, r.count + 1, sizeof all[0]);
    size_t count = 0;
    for (size_t i = 0; i < r.count; i++) {
        all[count].item = &r.items[i];
        count += record_id(bytes_after(r.items[i].key, spec.keys.key.size),
                           all[count].id, RELEASE_ID_SIZE);
    }
    qsort(all, count, sizeof all[0], newest_first);
    *ret = all;
    *ret_count = count;
    return st;
}

enum status inventory_key(struct inventory c, const char *name,
                          struct arena *arena, const struct kv_item **ret,
                          struct fault *reterr)
{
    const struct kv_range_spec spec = {.keys.key = key_of(c, arena, name),
                                       .authors = true};
    struct inventory_keys r;
    const enum status st = c.read(c.arg, spec, arena, &r, reterr);
    *ret = r.count > 0 ? &r.items[0] : NULL;
    return st;
}
