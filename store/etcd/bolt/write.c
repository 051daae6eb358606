/* Builds B+trees bottom-up. The file has, in this order:
 *   - the meta pages 0 and 1;
 *   - from page 2, the list of buckets, with the smallest buckets inline;
 *   - one page for each other small bucket;
 *   - the pages of the large buckets, in the order in which they fill up;
 *   - empty pages, for space that was planned but not needed;
 *   - the roots of the large buckets, at their planned page numbers.
 *
 * bbolt needs two children in every branch page. A full leaf is therefore
 * written only when another row follows, and a full branch page only when two
 * more children follow. After the last row, each level still has one unwritten
 * page in memory. These are written from the leaves up, until a level is
 * reached that has only this one page: it is the root. */

#include "store/etcd/bolt/write.h"

#include <stdlib.h>

#include "store/etcd/bolt/format.h"
#include "store/etcd/bolt/read.h"

#define PAGE_SIZE  4096u
#define INLINE_MAX 1000u /* maximum size of an inline bucket */
#define LEVELS_MAX 16u
#define FILL_MAX   (48u << 10)
/* The most padding that one call of bolt_writer_end() appends. */
#define END_BYTES ((uint64_t)1 << 20)

/* A page under construction: its elements, and the keys and values that they
 * point to. */
struct page_builder {
    struct buf elements, bytes;
    size_t count;
    struct buf first; /* the page's smallest key */
    bool written;     /* a page of this level has been written */
    /* The first key and page number of a child that arrived when this branch
     * page was full. If a second child follows, the two start the next page;
     * otherwise this child is added to the full page. held_page is 0 if there
     * is no such child. */
    struct buf held_key;
    uint64_t held_page;
};

struct tree {
    bool is_large;
    uint64_t root, root_pages;
    uint64_t rows_left, bytes_left, row_max; /* limits from the plan */
    size_t key_max;
    size_t root_level;
    struct page_builder levels[LEVELS_MAX]; /* leaves first */
};

struct bolt_writer {
    struct tree trees[BOLT_BUCKETS_MAX];
    size_t count;
    size_t fill;          /* a page is full at this many bytes */
    uint64_t next;        /* number of the next page to write */
    uint64_t roots_begin; /* number of the first root page */
    uint64_t pages_count;
    bool ending;
};

static uint64_t pages_of(uint64_t bytes)
{
    return (bytes + PAGE_SIZE - 1) / PAGE_SIZE;
}

/* --- building pages --- */

static void put_u16(uint8_t *at, uint16_t value)
{
    at[0] = (uint8_t)value;
    at[1] = (uint8_t)(value >> 8);
}

static void write_header(uint8_t *at, uint64_t number, enum bolt_page_type type,
                         size_t count, uint64_t pages)
{
    put_u64(at, number);
    put_u16(at + 8, (uint16_t)type);
    put_u16(at + 10, (uint16_t)count);
    put_u32(at + 12, (uint32_t)(pages - 1));
}

static size_t builder_size(const struct page_builder *f)
{
    return f->elements.size + f->bytes.size;
}

static void add_leaf(struct page_builder *f, uint32_t flags, struct bytes key,
                     struct bytes value)
{
    must(key.size > 0);
    must(key.size <= BOLT_KEY_MAX);
    if (f->count == 0) {
        buf_append(&f->first, key);
    }
    write_u32(&f->elements, flags);
    /* This offset is provisional; fix_offsets() adjusts it. */
    write_u32(&f->elements, (uint32_t)f->bytes.size);
    write_u32(&f->elements, (uint32_t)key.size);
    write_u32(&f->elements, (uint32_t)value.size);
    buf_append(&f->bytes, key);
    buf_append(&f->bytes, value);
    f->count++;
}

static void add_branch(struct page_builder *f, struct bytes key, uint64_t page)
{
    if (f->count == 0) {
        buf_append(&f->first, key);
    }
    write_u32(&f->elements, (uint32_t)f->bytes.size);
    write_u32(&f->elements, (uint32_t)key.size);
    write_u64(&f->elements, page);
    buf_append(&f->bytes, key);
    f->count++;
}

static void add_held(struct page_builder *f)
{
    if (f->held_page != 0) {
        add_branch(f, buf_bytes(&f->held_key), f->held_page);
        buf_clear(&f->held_key);
        f->held_page = 0;
    }
}

/* bbolt's offsets are relative to their element, so they can be computed only
 * when the number of elements is known. */
static void fix_offsets(struct page_builder *f, size_t pos_at)
{
    for (size_t i = 0; i < f->count; i++) {
        uint8_t *pos = f->elements.data + i * BOLT_ELEMENT_SIZE + pos_at;
        const size_t before = (f->count - i) * BOLT_ELEMENT_SIZE;
        put_u32(pos, get_u32(pos) + (uint32_t)before);
    }
}

/* Appends the page to `to` without padding, and empties the builder. */
static void write_page(struct page_builder *f, uint64_t number, bool is_leaf,
                       uint64_t pages, struct buf *to)
{
    fix_offsets(f, is_leaf ? 4 : 0);
    write_header(buf_extend(to, BOLT_HEAD_SIZE), number,
                 is_leaf ? BOLT_LEAF : BOLT_BRANCH, f->count, pages);
    buf_append(to, buf_bytes(&f->elements));
    buf_append(to, buf_bytes(&f->bytes));
    buf_clear(&f->elements);
    buf_clear(&f->bytes);
    buf_clear(&f->first);
    f->count = 0;
}

static void write_whole_pages(struct page_builder *f, uint64_t number,
                              bool is_leaf, uint64_t pages, struct buf *to)
{
    const size_t begin = to->size;
    write_page(f, number, is_leaf, pages, to);
    buf_resize(to, begin + (size_t)pages * PAGE_SIZE);
}

static void builder_fini(struct page_builder *f)
{
    buf_fini(&f->elements);
    buf_fini(&f->bytes);
    buf_fini(&f->first);
    buf_fini(&f->held_key);
}

/* --- planning the file's layout --- */

/* Returns an upper bound on the PAGE_SIZE pages needed for `bytes` of elements,
 * and sets *ret_count to an upper bound on the B+tree nodes. One node can span
 * several pages. Every node but the first and last is assumed to hold at least
 * `fill` bytes. */
static uint64_t pages_for(uint64_t bytes, size_t fill, uint64_t *ret_count)
{
    *ret_count = bytes / fill + 2;
    return (bytes + *ret_count * BOLT_HEAD_SIZE) / PAGE_SIZE + *ret_count;
}

/* Returns an upper bound on the tree's file pages, not counting its root. */
static uint64_t plan_tree(const struct bolt_plan *p, size_t fill)
{
    uint64_t pages = 0;
    uint64_t count = p->rows_max;
    uint64_t bytes = p->bytes_max + count * BOLT_ELEMENT_SIZE;
    while (count > 1 && bytes >= fill) {
        pages += pages_for(bytes, fill, &count);
        bytes = count * (BOLT_ELEMENT_SIZE + p->key_max);
    }
    return pages;
}

/* Returns the pages to reserve for the root: enough for a full branch page plus
 * one more child, or for a leaf with a single row. */
static uint64_t plan_root(const struct bolt_plan *p, size_t fill)
{
    const uint64_t branch = fill + 2 * (BOLT_ELEMENT_SIZE + p->key_max);
    const uint64_t leaf = p->rows_min < 2 ? BOLT_ELEMENT_SIZE + p->row_max : 0;
    return pages_of(BOLT_HEAD_SIZE + (leaf > branch ? leaf : branch));
}

/* Chooses the page fill size. Larger pages waste less of a large file, but
 * would inflate a small one. */
static size_t choose_fill(const struct bolt_plan *plans, size_t count)
{
    uint64_t bytes = 0;
    for (size_t i = 0; i < count; i++) {
        bytes += plans[i].bytes_max;
    }
    size_t fill = PAGE_SIZE / 4 * 3;
    while (fill < FILL_MAX && fill < bytes / 64) {
        fill *= 2;
    }
    return fill;
}

/* --- writing the meta pages and the list of buckets --- */

static void write_meta(const struct bolt_writer *w, uint64_t number,
                       struct buf *to)
{
    const size_t begin = to->size;
    buf_resize(to, begin + PAGE_SIZE);
    uint8_t *page = to->data + begin;
    uint8_t *meta = page + BOLT_HEAD_SIZE;
    write_header(page, number, BOLT_META, 0, 1);
    put_u32(meta, BOLT_MAGIC);
    put_u32(meta + 4, BOLT_VERSION);
    put_u32(meta + 8, PAGE_SIZE);
    put_u64(meta + 16, 2); /* root page of the list of buckets */
    put_u64(meta + 32, BOLT_NO_FREELIST);
    put_u64(meta + 40, w->pages_count);
    put_u64(meta + 48, 2 - number); /* transaction ID */
    put_u64(meta + 56, bolt_meta_sum(meta));
}

static void small_page(const struct bolt_plan *p, struct page_builder *ret)
{
    *ret = (struct page_builder){0};
    for (size_t i = 0; i < p->rows_count; i++) {
        add_leaf(ret, 0, p->rows[i].key, p->rows[i].value);
    }
    must(ret->count <= BOLT_ELEMENTS_MAX);
}

/* Adds a bucket to the list of buckets. A small bucket that is not inline is
 * appended to `pages`. */
static void add_bucket(struct bolt_writer *w, size_t i,
                       const struct bolt_plan *p, struct page_builder *list,
                       struct buf *pages)
{
    scoped_buf value = {0};
    struct tree *t = &w->trees[i];
    if (t->is_large) {
        write_u64(&value, t->root);
        write_u64(&value, 0);
    } else {
        struct page_builder page;
        small_page(p, &page);
        const size_t size = BOLT_HEAD_SIZE + builder_size(&page);
        const bool is_inline = size <= INLINE_MAX;
        write_u64(&value, is_inline ? 0 : w->next);
        write_u64(&value, 0);
        if (is_inline) {
            write_page(&page, 0, true, 1, &value);
        } else {
            write_whole_pages(&page, w->next, true, pages_of(size), pages);
            w->next += pages_of(size);
        }
        builder_fini(&page);
    }
    add_leaf(list, BOLT_IS_BUCKET, bytes_of(p->name), buf_bytes(&value));
}

/* Returns the pages to reserve for the list of buckets, assuming that every
 * small bucket is inline. */
static uint64_t list_pages(const struct bolt_plan *plans, size_t count)
{
    uint64_t bytes = BOLT_HEAD_SIZE;
    for (size_t i = 0; i < count; i++) {
        bytes +=
            BOLT_ELEMENT_SIZE + strlen(plans[i].name) + BOLT_BUCKET_SIZE +
            (plans[i].rows != NULL || plans[i].rows_max == 0 ? INLINE_MAX : 0);
    }
    return pages_of(bytes);
}

/* Assigns page numbers to the large buckets' roots, which fixes the file's
 * size. */
static void lay_out(struct bolt_writer *w, const struct bolt_plan *plans,
                    uint64_t begin)
{
    uint64_t pages = begin;
    for (size_t i = 0; i < w->count; i++) {
        if (w->trees[i].is_large) {
            pages += plan_tree(&plans[i], w->fill);
        }
    }
    w->roots_begin = pages;
    for (size_t i = 0; i < w->count; i++) {
        struct tree *t = &w->trees[i];
        if (t->is_large) {
            t->root = pages;
            t->root_pages = plan_root(&plans[i], w->fill);
            pages += t->root_pages;
        }
    }
    w->pages_count = pages;
}

struct bolt_writer *bolt_writer_new(const struct bolt_plan *plans, size_t count,
                                    struct buf *to)
{
    struct bolt_writer *w = xcalloc(1, sizeof *w);
    struct page_builder list = {0};
    scoped_buf pages = {0};
    const uint64_t list_size = list_pages(plans, count);
    uint64_t small = 0;
    must(count <= BOLT_BUCKETS_MAX);
    w->count = count;
    w->fill = choose_fill(plans, count);
    for (size_t i = 0; i < count; i++) {
        const struct bolt_plan *p = &plans[i];
        struct tree *t = &w->trees[i];
        t->is_large = p->rows == NULL && p->rows_max > 0;
        t->rows_left = p->rows_max;
        t->bytes_left = p->bytes_max;
        t->row_max = p->row_max;
        t->key_max = p->key_max;
        must(t->key_max <= BOLT_LARGE_KEY_MAX);
        if (!t->is_large) {
            struct page_builder page;
            small_page(p, &page);
            const size_t size = BOLT_HEAD_SIZE + builder_size(&page);
            small += size <= INLINE_MAX ? 0 : pages_of(size);
            builder_fini(&page);
        }
    }
    w->next = 2 + list_size;
    lay_out(w, plans, w->next + small);
    for (size_t i = 0; i < count; i++) {
        add_bucket(w, i, &plans[i], &list, &pages);
    }
    write_meta(w, 0, to);
    write_meta(w, 1, to);
    write_whole_pages(&list, 2, true, list_size, to);
    buf_append(to, buf_bytes(&pages));
    builder_fini(&list);
    return w;
}

void bolt_writer_free(struct bolt_writer *w)
{
    if (w == NULL) {
        return;
    }
    for (size_t i = 0; i < w->count; i++) {
        for (size_t level = 0; level < LEVELS_MAX; level++) {
            builder_fini(&w->trees[i].levels[level]);
        }
    }
    free(w);
}

uint64_t bolt_writer_size(const struct bolt_writer *w)
{
    return w->pages_count * PAGE_SIZE;
}

/* --- writing the rows of large buckets --- */

static bool close_page(struct bolt_writer *w, struct tree *t, size_t level,
                       struct buf *to);

/* Adds a written page, by its first key and number, to the branch page at
 * `level`. */
static bool add_child(struct bolt_writer *w, struct tree *t, size_t level,
                      struct bytes key, uint64_t page, struct buf *to)
{
    must(level < LEVELS_MAX);
    struct page_builder *f = &t->levels[level];
    if (builder_size(f) >= w->fill && f->held_page == 0) {
        buf_append(&f->held_key, key);
        f->held_page = page;
        return true;
    }
    if (f->held_page != 0 && !close_page(w, t, level, to)) {
        return false;
    }
    add_held(f);
    add_branch(f, key, page);
    return true;
}

static bool close_page(struct bolt_writer *w, struct tree *t, size_t level,
                       struct buf *to)
{
    struct page_builder *f = &t->levels[level];
    const uint64_t pages = pages_of(BOLT_HEAD_SIZE + builder_size(f));
    const uint64_t number = w->next;
    if (pages > w->roots_begin - w->next) {
        return false;
    }
    struct buf first = f->first;
    f->first = (struct buf){0};
    write_whole_pages(f, number, level == 0, pages, to);
    f->written = true;
    w->next += pages;
    const bool good = add_child(w, t, level + 1, buf_bytes(&first), number, to);
    buf_fini(&first);
    return good;
}

bool bolt_writer_put(struct bolt_writer *w, size_t plan, struct bytes key,
                     struct bytes value, struct buf *to)
{
    must(plan < w->count);
    struct tree *t = &w->trees[plan];
    const uint64_t size = (uint64_t)key.size + value.size;
    must(t->is_large);
    must(!w->ending);
    if (t->rows_left == 0 || size > t->bytes_left || key.size > t->key_max ||
        size > t->row_max || size > BOLT_ROW_MAX) {
        return false;
    }
    t->rows_left--;
    t->bytes_left -= size;
    struct page_builder *f = &t->levels[0];
    /* If a bucket has only one leaf, that leaf is its root and must fit in the
     * space reserved for the root. The first leaf is therefore written before a
     * further row takes it to w->fill bytes. Later leaves are written only
     * after they reach that size. */
    const uint64_t growth = f->written ? 0 : BOLT_ELEMENT_SIZE + size;
    if (f->count > 0 && builder_size(f) + growth >= w->fill &&
        !close_page(w, t, 0, to)) {
        return false;
    }
    add_leaf(f, 0, key, value);
    return true;
}

/* --- writing the last pages and the roots --- */

/* Writes the last page of each level below the root. */
static bool close_tree(struct bolt_writer *w, struct tree *t, struct buf *to)
{
    struct page_builder *f = t->levels;
    while (f->written) {
        if (!close_page(w, t, t->root_level, to)) {
            return false;
        }
        f = &t->levels[++t->root_level];
        add_held(f);
    }
    return pages_of(BOLT_HEAD_SIZE + builder_size(f)) <= t->root_pages;
}

static void write_roots(struct bolt_writer *w, struct buf *to)
{
    for (size_t i = 0; i < w->count; i++) {
        struct tree *t = &w->trees[i];
        if (t->is_large) {
            write_whole_pages(&t->levels[t->root_level], t->root,
                              t->root_level == 0, t->root_pages, to);
        }
    }
}

bool bolt_writer_end(struct bolt_writer *w, struct buf *to, bool *ret_done)
{
    *ret_done = false;
    for (size_t i = 0; i < w->count && !w->ending; i++) {
        if (w->trees[i].is_large && !close_tree(w, &w->trees[i], to)) {
            return false;
        }
    }
    w->ending = true;
    uint64_t empty = w->roots_begin - w->next;
    if (empty > END_BYTES / PAGE_SIZE) {
        empty = END_BYTES / PAGE_SIZE;
    }
    buf_resize(to, to->size + (size_t)empty * PAGE_SIZE);
    w->next += empty;
    if (w->next == w->roots_begin) {
        write_roots(w, to);
        *ret_done = true;
    }
    return true;
}
