/* A merge sort that can pause anywhere. */

#include "api/services/sorted.h"

#include <stdlib.h>

#include "lib/base/codec.h"
#include "lib/base/list.h"
#include "lib/base/must.h"

#define MOVES_MAX 16384 /* entries merged per step; each takes about 10 ns */
/* The entries dropped per step. This is less than MOVES_MAX, because each drop
 * misses the CPU cache. */
#define DROPS_MAX 4096
/* With a limit, the sorter drops the items beyond the limit in batches. A batch
 * is dropped when any of these holds: the surplus items outnumber the result by
 * SPARE_ITEMS; they are SPARE_BYTES larger than the result; or their size
 * exceeds SPARE_BYTES_MAX. */
#define SPARE_ITEMS     2048
#define SPARE_BYTES     ((uint64_t)8 << 20)
#define SPARE_BYTES_MAX ((uint64_t)32 << 20)

/* One allocation that holds the items retained from one api_sorted_add(). */
struct block {
    struct list link;
    size_t live_count; /* items in the block that are still in use */
};

struct stored_item {
    struct block *block;
    struct kv_item item; /* the item's bytes follow this struct */
};

struct entry {
    int64_t rank; /* the primary sort key */
    const struct kv_item *item;
};

struct api_sorted {
    enum kv_sort_target target;
    bool descending, keys_only;
    /* True while the list is being sorted and cut down to the limit. */
    bool truncating;
    bool truncated;
    size_t limit; /* 0 means no limit */
    int64_t seen;
    uint64_t bytes;
    /* When `bytes` exceeds this, the list is sorted and cut down to the
     * limit. */
    uint64_t bytes_max;
    struct list blocks;

    struct entry *list, *other;
    size_t count, capacity;
    size_t returned; /* items returned by api_sorted_next() */

    /* The state of the merge in progress. `list` consists of sorted runs of
     * `width` entries. Each pair of runs is merged into `other`, which is
     * filled up to index `at`. */
    size_t width, at, left, right;
};

struct api_sorted *api_sorted_new(const struct kv_range_spec *spec)
{
    struct api_sorted *s = xcalloc(1, sizeof *s);
    s->target = spec->sort_target;
    s->descending = spec->sort_order == KV_SORT_DESCEND;
    s->keys_only = spec->keys_only;
    s->limit = spec->limit > 0 ? (size_t)spec->limit : 0;
    s->bytes_max = SPARE_BYTES;
    list_init(&s->blocks);
    return s;
}

/* --- comparison --- */

/* Returns the value's first eight bytes as a number that sorts like the
 * value. */
static int64_t rank_of_value(struct bytes value)
{
    uint8_t first[8] = {0};
    if (value.size > 0) {
        memcpy(first, value.data, value.size < 8 ? value.size : 8);
    }
    return (int64_t)(get_u64_be(first) ^ (UINT64_C(1) << 63));
}

static int64_t rank_of(struct api_sorted *s, const struct kv_item *i)
{
    switch (s->target) {
    case KV_SORT_KEY:
        return s->seen; /* items arrive in key order */
    case KV_SORT_VERSION:
        return i->version;
    case KV_SORT_CREATE:
        return i->create_revision;
    case KV_SORT_MOD:
        return i->mod_revision;
    case KV_SORT_VALUE:
        return rank_of_value(i->value);
    }
    must_not_reach("the store has refused it");
}

static bool is_before(const struct api_sorted *s, const struct entry *a,
                      const struct entry *b)
{
    int order = (a->rank > b->rank) - (a->rank < b->rank);
    if (order == 0 && s->target == KV_SORT_VALUE) {
        order = bytes_compare(a->item->value, b->item->value);
    }
    return s->descending ? order > 0 : order < 0;
}

/* --- adding items --- */

static struct bytes move_bytes(uint8_t **at, struct bytes from)
{
    const struct bytes to = {*at, from.size};
    if (from.size > 0) {
        memcpy(*at, from.data, from.size);
    }
    *at += from.size;
    return to;
}

static uint64_t size_of(const struct kv_item *i)
{
    return i->key.size + i->value.size + i->attrs.size + i->author.size;
}

/* Returns true if the entry cannot be in the result: the list was already cut
 * down to `limit` items, and all of those sort before the entry. */
static bool is_beyond(const struct api_sorted *s, const struct entry *e)
{
    return s->truncated && !is_before(s, e, &s->list[s->limit - 1]);
}

/* Returns the space for an item and its bytes, rounded up to align the next. */
static size_t stored_size(const struct kv_item *i)
{
    const size_t size = sizeof(struct stored_item) + size_of(i);
    return size + (-size & 7);
}

static const struct kv_item *copy_to(struct block *block, uint8_t *to,
                                     const struct kv_item *i)
{
    struct stored_item *k = (struct stored_item *)(void *)to;
    uint8_t *at = to + sizeof *k;
    *k = (struct stored_item){.block = block, .item = *i};
    k->item.key = move_bytes(&at, i->key);
    k->item.value = move_bytes(&at, i->value);
    k->item.attrs = move_bytes(&at, i->attrs);
    k->item.author = move_bytes(&at, i->author);
    block->live_count++;
    return &k->item;
}

void api_sorted_add(struct api_sorted *s, const struct kv_item *items,
                    size_t count)
{
    if (s->capacity < s->count + count) {
        s->capacity = 2 * (s->count + count);
        s->list = xrealloc(s->list, s->capacity * sizeof *s->list);
    }
    const size_t before = s->count;
    size_t block_size = sizeof(struct block);
    for (size_t i = 0; i < count; i++, s->seen++) {
        const struct entry e = {rank_of(s, &items[i]), &items[i]};
        if (!is_beyond(s, &e)) {
            s->list[s->count++] = e;
            s->bytes += size_of(e.item);
            block_size += stored_size(e.item);
        }
    }
    if (s->count > before) {
        struct block *block = xmalloc(block_size);
        uint8_t *to = (uint8_t *)(block + 1);
        block->live_count = 0;
        list_init(&block->link);
        list_push(&s->blocks, &block->link);
        for (size_t i = before; i < s->count; i++) {
            const struct kv_item *from = s->list[i].item;
            s->list[i].item = copy_to(block, to, from);
            to += stored_size(from);
        }
    }
    s->width = 1;
    s->at = s->left = 0;
    s->right = 1;
}

static void release(const struct kv_item *i)
{
    const struct stored_item *stored =
        container_of((struct kv_item *)(uintptr_t)i, struct stored_item, item);
    struct block *block = stored->block;
    if (--block->live_count == 0) {
        list_remove(&block->link);
        free(block);
    }
}

/* --- sorting and truncating in bounded steps --- */

static size_t min_size(size_t a, size_t b)
{
    return a < b ? a : b;
}

static void merge_some(struct api_sorted *s)
{
    size_t moves = MOVES_MAX;
    if (s->width == 1 && s->at == 0) {
        free(s->other);
        s->other = xmalloc(s->capacity * sizeof *s->other);
    }
    while (moves > 0 && s->width < s->count) {
        const struct entry *from = s->list;
        const size_t low = s->at - s->at % (2 * s->width);
        const size_t middle = min_size(low + s->width, s->count);
        const size_t high = min_size(middle + s->width, s->count);
        for (; s->at < high && moves > 0; s->at++, moves--) {
            const bool takes_left =
                s->left < middle &&
                (s->right == high ||
                 !is_before(s, &from[s->right], &from[s->left]));
            s->other[s->at] = from[takes_left ? s->left++ : s->right++];
        }
        if (s->at == s->count) {
            struct entry *sorted = s->other;
            s->other = s->list;
            s->list = sorted;
            s->width *= 2;
            s->at = 0;
        }
        if (s->at == 0 || s->at == high) {
            s->left = s->at;
            s->right = min_size(s->at + s->width, s->count);
        }
    }
}

static void drop_last(struct api_sorted *s)
{
    const struct kv_item *item = s->list[--s->count].item;
    s->bytes -= size_of(item);
    release(item);
}

bool api_sorted_step(struct api_sorted *s, bool last)
{
    const bool is_over = s->limit > 0 && s->count > s->limit;
    s->truncating |=
        is_over && (s->count - s->limit >= s->limit + SPARE_ITEMS ||
                    s->bytes > s->bytes_max);
    if (!last && !s->truncating) {
        return true;
    }
    if (s->width < s->count) {
        merge_some(s);
        return false;
    }
    for (size_t i = 0; is_over && i < DROPS_MAX && s->count > s->limit; i++) {
        drop_last(s);
        s->truncated = true;
    }
    s->truncating = s->limit > 0 && s->count > s->limit;
    s->bytes_max = s->bytes + (s->bytes + SPARE_BYTES < SPARE_BYTES_MAX
                                   ? s->bytes + SPARE_BYTES
                                   : SPARE_BYTES_MAX);
    return !s->truncating;
}

bool api_sorted_has_cut(const struct api_sorted *s)
{
    return s->truncated;
}

uint64_t api_sorted_bytes(const struct api_sorted *s)
{
    return s->bytes;
}

/* --- returning items --- */

bool api_sorted_next(struct api_sorted *s, struct kv_item *ret)
{
    if (s->returned > 0) {
        release(s->list[s->returned - 1].item);
    }
    if (s->returned == s->count) {
        s->returned = s->count = 0;
        return false;
    }
    *ret = *s->list[s->returned++].item;
    s->bytes -= size_of(ret);
    if (s->keys_only) {
        ret->value = BYTES_NONE;
    }
    return true;
}

void api_sorted_free(struct api_sorted *s)
{
    if (s == NULL) {
        return;
    }
    struct list *link;
    while ((link = list_pop(&s->blocks)) != NULL) {
        free(container_of(link, struct block, link));
    }
    free(s->list);
    free(s->other);
    free(s);
}
