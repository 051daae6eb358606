#include "store/quota/table.h"

#include "lib/base/codec.h"

#define COUNT_SIZE   4U
#define ENTRY_SIZE   20U
#define ENTRY_USED   8U
#define ENTRY_PREFIX 16U

/* The attribute fields that every file may have (store/FORMAT.md). */
#define TAG_XATTRS     8U
#define TAG_LAST       11U
#define FIELD_SIZE_MAX 32U

struct quota_table quota_table_of(struct bytes record)
{
    const size_t count = record.size >= COUNT_SIZE ? get_u32(record.data) : 0;
    const bool fits = count <= KV_QUOTAS_MAX &&
                      COUNT_SIZE + count * ENTRY_SIZE <= record.size;
    return (struct quota_table){record, fits ? count : 0};
}

struct quota_table quota_table(const struct store *s)
{
    return quota_table_of(store_record(s, STORE_QUOTAS_RECORD));
}

static size_t entry_offset(size_t i)
{
    return COUNT_SIZE + i * ENTRY_SIZE;
}

struct kv_quota quota_table_at(const struct quota_table *t, size_t i)
{
    const uint8_t *entry = t->record.data + entry_offset(i);
    const struct bytes prefixes =
        bytes_after(t->record, entry_offset(t->count));
    const size_t from = i > 0 ? get_u32(entry - ENTRY_SIZE + ENTRY_PREFIX) : 0;
    const size_t to = get_u32(entry + ENTRY_PREFIX);
    return (struct kv_quota){
        .prefix = from <= to && to <= prefixes.size
                      ? (struct bytes){prefixes.data + from, to - from}
                      : BYTES_NONE,
        .limit_bytes = get_u64(entry),
        .used_bytes = get_u64(entry + ENTRY_USED)};
}

/* Returns the position of the first prefix that sorts after the key. */
static size_t position_after(const struct quota_table *t, struct bytes key)
{
    size_t low = 0, high = t->count;
    while (low < high) {
        const size_t middle = low + (high - low) / 2;
        if (bytes_compare(quota_table_at(t, middle).prefix, key) <= 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

/* Quotas do not nest, so only the last prefix before the key can cover it. */
size_t quota_table_find(const struct quota_table *t, struct bytes key)
{
    const size_t i = position_after(t, key);
    return i > 0 && bytes_starts_with(key, quota_table_at(t, i - 1).prefix)
               ? i - 1
               : t->count;
}

bool quota_table_overlaps(const struct quota_table *t, struct bytes prefix)
{
    const size_t i = position_after(t, prefix);
    return quota_table_find(t, prefix) < t->count ||
           (i < t->count &&
            bytes_starts_with(quota_table_at(t, i).prefix, prefix));
}

static void add_entry(struct buf *entries, struct buf *prefixes,
                      const struct kv_quota *q)
{
    buf_append(prefixes, q->prefix);
    write_u64(entries, q->limit_bytes);
    write_u64(entries, q->used_bytes);
    write_u32(entries, (uint32_t)prefixes->size);
}

enum status quota_table_set(struct store *s, const struct kv_quota *quota,
                            struct fault *reterr)
{
    const struct quota_table t = quota_table(s);
    const size_t place = position_after(&t, quota->prefix);
    scoped_buf record = {0}, prefixes = {0};
    write_u32(&record, 0);
    for (size_t i = 0; i <= t.count; i++) {
        if (i == place && quota->limit_bytes > 0) {
            add_entry(&record, &prefixes, quota);
        }
        const struct kv_quota old =
            i < t.count ? quota_table_at(&t, i) : *quota;
        if (!bytes_equal(old.prefix, quota->prefix)) {
            add_entry(&record, &prefixes, &old);
        }
    }
    const size_t count = (record.size - COUNT_SIZE) / ENTRY_SIZE;
    put_u32(record.data, (uint32_t)count);
    buf_append(&record, buf_bytes(&prefixes));
    return store_set_record(s, STORE_QUOTAS_RECORD,
                            count > 0 ? buf_bytes(&record) : BYTES_NONE,
                            reterr);
}

/* Mode, owner, times and the like are free, so that a full quota never refuses
 * a chmod or a truncation. Everything else counts, because a client can store
 * any bytes as attributes. */
uint64_t quota_attrs_charge(struct bytes attrs)
{
    struct reader r = reader_of(attrs);
    uint64_t charge = 0;
    unsigned charged_tags = 1U << TAG_XATTRS;
    (void)read_u8(&r); /* the record's version */
    while (reader_ok(&r) && r.left.size > 0) {
        const size_t left = r.left.size;
        const uint64_t tag = read_varint(&r);
        const struct bytes field = read_sized(&r);
        if (!reader_ok(&r)) {
            return charge + left;
        }
        if (tag <= TAG_LAST && field.size <= FIELD_SIZE_MAX &&
            (charged_tags >> tag & 1) == 0) {
            charged_tags |= 1U << tag; /* a repetition is not free */
        } else {
            charge += left - r.left.size;
        }
    }
    return charge;
}

/* --- the growth that one command causes --- */

struct growth {
    struct omap_node node;
    size_t position;
    int64_t bytes;
};

void quota_growth_add(struct quota_growth *g, struct bytes key, int64_t bytes)
{
    const size_t i = quota_table_find(&g->table, key);
    if (i == g->table.count) {
        return;
    }
    const struct bytes prefix = quota_table_at(&g->table, i).prefix;
    struct omap_node *node = omap_find(&g->by_prefix, prefix);
    if (node == NULL) {
        struct growth *first = arena_get(g->arena, sizeof *first);
        *first = (struct growth){.node = {.key = prefix}, .position = i};
        node = &first->node;
        (void)omap_insert(&g->by_prefix, node);
    }
    container_of(node, struct growth, node)->bytes += bytes;
}

bool quota_growth_fits(const struct quota_growth *g)
{
    for (struct omap_node *at = omap_first(&g->by_prefix); at != NULL;
         at = omap_next(at)) {
        const struct growth *of = container_of(at, struct growth, node);
        const struct kv_quota q = quota_table_at(&g->table, of->position);
        if (of->bytes > 0 &&
            q.used_bytes + (uint64_t)of->bytes > q.limit_bytes) {
            return false;
        }
    }
    return true;
}

/* The record is changed in place, so that the cost of a write does not grow
 * with the number of quotas. A flush has its own copy. */
void quota_growth_commit(const struct quota_growth *g, struct store *s)
{
    const struct buf *record =
        state_records_find(&s->state.records, STORE_QUOTAS_RECORD);
    for (struct omap_node *at = omap_first(&g->by_prefix); at != NULL;
         at = omap_next(at)) {
        const struct growth *of = container_of(at, struct growth, node);
        uint8_t *used = record->data + entry_offset(of->position) + ENTRY_USED;
        put_u64(used, get_u64(used) + (uint64_t)of->bytes);
    }
}
