/* Fetches small values of old revisions before they are read, so that cp, tar
 * and diff in .keelfs/at need no round trip for each file.
 *
 * From the second value that has to be fetched on demand, one more request
 * fetches other listed files of its directory. Any of them may be next, because
 * cp reads in the order of inode numbers. No read waits for that request, and
 * its errors are ignored. It may cost BUDGET_BYTES_MIN, plus twice what was
 * read of the earlier ones since the last. */

#include "client/mirror/internal.h"
#include "lib/base/hash/crc32c.h"

/* About what TCP sends at once on a new connection. */
#define BUDGET_BYTES_MIN ((uint64_t)16 << 10)
#define UNREAD_BYTES_MAX ((uint64_t)8 << 20)

struct value {
    struct omap_node node; /* by the address of its name */
    const struct mirror_past_name *name;
    uint8_t data[];
};

static uint64_t cost_of(const struct mirror_past_name *name)
{
    return read_ahead_cost(name->item.key, name->item.value_size);
}

static struct bytes id_of(const struct mirror_past_name *const *name)
{
    return (struct bytes){(const uint8_t *)name, sizeof(void *)};
}

static struct value *value_of(const struct mirror_past *p,
                              const struct mirror_past_name *name)
{
    return (struct value *)omap_find(&p->values, id_of(&name));
}

static void drop(struct mirror_past *p, struct value *v)
{
    p->values_bytes -= cost_of(v->name);
    omap_remove(&p->values, &v->node);
    free(v);
}

void mirror_past_drop_values(struct mirror_past *p)
{
    while (p->values.count > 0) {
        drop(p, (struct value *)omap_first(&p->values));
    }
}

/* Since the request, the cache may have been cleared and filled again. */
static void keep(struct mirror *m, const struct kv_range_spec *spec,
                 const struct kv_item *item)
{
    struct mirror_past *p = &m->past;
    const struct mirror_past_name *name = mirror_past_file(m, spec);
    const bool is_listed_version =
        name != NULL && name->item.mod_revision == item->mod_revision &&
        name->item.value_size == item->value.size &&
        name->item.value_sum == crc32c(0, item->value);
    if (!is_listed_version || value_of(p, name) != NULL) {
        return;
    }
    if (p->values_bytes > UNREAD_BYTES_MAX) {
        mirror_past_drop_values(p);
    }
    struct value *v = xcalloc(1, sizeof *v + item->value.size);
    v->name = name;
    v->node.key = id_of(&v->name);
    if (item->value.size > 0) {
        memcpy(v->data, item->value.data, item->value.size);
    }
    (void)omap_insert(&p->values, &v->node);
    p->values_bytes += cost_of(name);
}

/* Returns the next known file in or below the directory. The first follows the
 * last. */
static struct mirror_past_name *next_file(const struct mirror_past *p,
                                          int64_t revision,
                                          struct bytes directory,
                                          const struct mirror_past_name *after)
{
    scoped_buf from = {0};
    buf_append(&from, after->item.key);
    buf_append_byte(&from, 0);
    struct mirror_past_name *next =
        mirror_past_file_from(p, revision, buf_bytes(&from));
    return next != NULL && bytes_starts_with(next->item.key, directory)
               ? next
               : mirror_past_file_from(p, revision, directory);
}

static void fetch_others(struct mirror *m, int64_t revision,
                         const struct mirror_past_name *missed)
{
    struct mirror_past *p = &m->past;
    const struct bytes directory = mirror_directory_of(missed->item.key);
    struct kv_range_spec reads[READ_AHEAD_KEYS_MAX];
    size_t count = 0;
    uint64_t budget = BUDGET_BYTES_MIN + p->earned_bytes;
    budget = budget < READ_AHEAD_BYTES_MAX ? budget : READ_AHEAD_BYTES_MAX;
    p->earned_bytes = 0;
    struct mirror_past_name *f = next_file(p, revision, directory, missed);
    for (size_t i = 0; f != missed && i < READ_AHEAD_SCANNED_MAX &&
                       count < READ_AHEAD_KEYS_MAX;
         i++, f = next_file(p, revision, directory, f)) {
        const bool is_wanted = !f->is_requested && value_of(p, f) == NULL;
        const bool fits =
            f->item.value_size <= READ_AHEAD_VALUE_MAX && cost_of(f) <= budget;
        if (is_wanted && fits) {
            budget -= cost_of(f);
            f->is_requested = true;
            reads[count++] = (struct kv_range_spec){.keys.key = f->item.key,
                                                    .revision = revision};
        }
    }
    mirror_send_read_ahead(m, reads, count, keep);
}

bool mirror_past_take_value(struct mirror *m, struct arena *arena,
                            const struct kv_range_spec *spec,
                            struct kv_range_result *ret)
{
    struct mirror_past *p = &m->past;
    struct mirror_past_name *name = mirror_past_file(m, spec);
    if (name == NULL || !mirror_past_is_confirmed(m, spec->revision)) {
        return false;
    }
    name->is_requested = true;
    struct value *v = value_of(p, name);
    if (v == NULL) {
        if (p->has_missed && m->read_ahead == NULL) {
            fetch_others(m, spec->revision, name);
        }
        p->has_missed = true;
        return false;
    }
    struct kv_item *item = arena_get(arena, sizeof *item);
    *item = name->item;
    item->value =
        arena_copy(arena, (struct bytes){v->data, (size_t)item->value_size});
    *ret =
        (struct kv_range_result){.items = item, .items_count = 1, .count = 1};
    p->earned_bytes += 2 * cost_of(name);
    drop(p, v);
    return true;
}
