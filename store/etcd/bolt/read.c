/* Reads a bbolt file's meta pages, and iterates over its B+trees. */

#include "store/etcd/bolt/read.h"

#include <stdlib.h>

#include "lib/base/must.h"
#include "store/etcd/bolt/format.h"

#define PAGE_SIZE_MIN 1024u
#define PAGE_SIZE_MAX (16u << 20)

static enum status corrupt(uint64_t page, const char *why, struct fault *reterr)
{
    return fault_set(reterr, ST_CORRUPT,
                     "page %llu of the database file is damaged: %s; use "
                     "another copy of the file",
                     (unsigned long long)page, why);
}

/* --- meta pages --- */

static bool read_meta(const uint8_t *page, struct bolt_file *ret)
{
    const uint8_t *meta = page + BOLT_HEAD_SIZE;
    if (get_u32(meta) != BOLT_MAGIC || get_u32(meta + 4) != BOLT_VERSION ||
        get_u64(meta + 56) != bolt_meta_sum(meta)) {
        return false;
    }
    ret->page_size = get_u32(meta + 8);
    ret->root = get_u64(meta + 16);
    ret->pages_count = get_u64(meta + 40);
    ret->txn = get_u64(meta + 48);
    return ret->page_size >= PAGE_SIZE_MIN && ret->page_size <= PAGE_SIZE_MAX &&
           (ret->page_size & (ret->page_size - 1)) == 0;
}

/* Reads the meta page at offset `at`. *ret_good is false if the page is missing
 * or invalid. */
static enum status try_meta(const struct bolt_source *source, uint64_t at,
                            bool *ret_good, struct bolt_file *ret,
                            struct fault *reterr)
{
    uint8_t page[BOLT_HEAD_SIZE + BOLT_META_SIZE];
    *ret_good = false;
    if (at + sizeof page > source->size) {
        return ST_OK;
    }
    const enum status st =
        source->read(source->arg, at, page, sizeof page, reterr);
    *ret_good = st == ST_OK && read_meta(page, ret);
    return st;
}

enum status bolt_open(struct bolt_file *ret, const struct bolt_source *source,
                      struct fault *reterr)
{
    struct bolt_file first = {0}, second = {0};
    bool has_first, has_second = false;
    enum status st = try_meta(source, 0, &has_first, &first, reterr);
    if (st == ST_OK && has_first) {
        st = try_meta(source, first.page_size, &has_second, &second, reterr);
    }
    /* If the first meta page is invalid, the page size is unknown: try each
     * size. */
    for (uint64_t at = PAGE_SIZE_MIN;
         st == ST_OK && !has_first && !has_second && at <= PAGE_SIZE_MAX;
         at *= 2) {
        st = try_meta(source, at, &has_second, &second, reterr);
        has_second = has_second && second.page_size == at;
    }
    if (st != ST_OK) {
        return st;
    }
    if (!has_first && !has_second) {
        return fault_set(reterr, ST_CORRUPT,
                         "it is not a snapshot or a database, judging by its "
                         "first bytes; if it is compressed or encrypted, "
                         "unpack it first, and otherwise check the name");
    }
    *ret =
        has_second && (!has_first || second.txn > first.txn) ? second : first;
    ret->source = *source;
    if (ret->pages_count > source->size / ret->page_size) {
        return fault_set(
            reterr, ST_CORRUPT,
            "the database file is truncated: it has %llu bytes, but needs %llu "
            "pages of %u bytes; use another copy of the file",
            (unsigned long long)source->size,
            (unsigned long long)ret->pages_count, ret->page_size);
    }
    return ST_OK;
}

/* --- reading and validating pages --- */

/* Decodes and validates the header of the level's page. */
static enum status read_header(struct bolt_level *l, uint64_t number,
                               struct fault *reterr)
{
    const struct bytes page = buf_bytes(&l->page);
    if (page.size < BOLT_HEAD_SIZE || get_u64(page.data) != number) {
        return corrupt(number, "its page number is wrong", reterr);
    }
    const unsigned type = (unsigned)page.data[8] | (unsigned)page.data[9] << 8;
    l->count = (uint32_t)page.data[10] | (uint32_t)page.data[11] << 8;
    l->next = 0;
    l->is_leaf = type == BOLT_LEAF;
    if (type != BOLT_LEAF && type != BOLT_BRANCH) {
        return corrupt(number, "its page type is wrong", reterr);
    }
    return (uint64_t)l->count * BOLT_ELEMENT_SIZE <= page.size - BOLT_HEAD_SIZE
               ? ST_OK
               : corrupt(number,
                         "a database page claims to have more entries than fit "
                         "in a page",
                         reterr);
}

static enum status read_page(struct bolt_cursor *c, uint64_t number,
                             struct fault *reterr)
{
    const struct bolt_file *f = c->file;
    uint8_t head[BOLT_HEAD_SIZE];
    if (c->depth == BOLT_DEPTH_MAX || number < 2 || number >= f->pages_count) {
        return corrupt(number,
                       "the database refers to a page that does not exist, or "
                       "its B-tree is too deep",
                       reterr);
    }
    const struct bolt_source *s = &f->source;
    const uint64_t at = number * f->page_size;
    enum status st = s->read(s->arg, at, head, sizeof head, reterr);
    if (st != ST_OK) {
        return st;
    }
    const uint64_t more = get_u32(head + 12);
    const uint64_t size = (more + 1) * f->page_size;
    c->pages_read += more + 1;
    if (more >= f->pages_count - number || size > BOLT_PAGE_MAX ||
        c->pages_read > f->pages_count) {
        return corrupt(number, "it is too large", reterr);
    }
    struct bolt_level *l = &c->levels[c->depth];
    buf_clear(&l->page);
    uint8_t *to = buf_extend(&l->page, (size_t)size);
    st = s->read(s->arg, at, to, (size_t)size, reterr);
    if (st == ST_OK) {
        st = read_header(l, number, reterr);
    }
    c->depth += st == ST_OK;
    return st;
}

/* --- iterating over a B+tree --- */

/* Returns `size` bytes of the level's page, starting at offset `element` +
 * `pos`. Returns false if they lie outside the page. */
static bool part_of(const struct bolt_level *l, size_t element, uint64_t pos,
                    uint64_t size, struct bytes *ret)
{
    const uint64_t begin = element + pos;
    if (begin > l->page.size || size > l->page.size - begin) {
        return false;
    }
    *ret = (struct bytes){l->page.data + begin, (size_t)size};
    return true;
}

/* Reads the next element of a leaf, which must have one left. */
static bool next_leaf_item(struct bolt_level *l, struct bolt_item *ret)
{
    const size_t at = BOLT_HEAD_SIZE + (size_t)l->next++ * BOLT_ELEMENT_SIZE;
    const uint8_t *e = l->page.data + at;
    const uint64_t pos = get_u32(e + 4);
    const uint64_t key_size = get_u32(e + 8);
    ret->is_bucket = (get_u32(e) & BOLT_IS_BUCKET) != 0;
    return part_of(l, at, pos, key_size, &ret->key) &&
           part_of(l, at, pos + key_size, get_u32(e + 12), &ret->value);
}

static uint64_t next_child(struct bolt_level *l)
{
    const size_t at = BOLT_HEAD_SIZE + (size_t)l->next++ * BOLT_ELEMENT_SIZE;
    return get_u64(l->page.data + at + 8);
}

enum status bolt_cursor_begin(struct bolt_cursor *c, const struct bolt_file *f,
                              const struct bolt_bucket *b, struct fault *reterr)
{
    *c = (struct bolt_cursor){.file = f};
    if (b == NULL || b->root != 0) {
        return read_page(c, b == NULL ? f->root : b->root, reterr);
    }
    if (b->page.size == 0) {
        return ST_OK;
    }
    buf_append(&c->levels[0].page, buf_bytes(&b->page));
    c->depth = 1;
    const enum status st = read_header(&c->levels[0], 0, reterr);
    return st == ST_OK && !c->levels[0].is_leaf
               ? corrupt(0,
                         "a bucket (table) in the etcd database has an invalid "
                         "layout",
                         reterr)
               : st;
}

void bolt_cursor_end(struct bolt_cursor *c)
{
    for (unsigned i = 0; i < BOLT_DEPTH_MAX; i++) {
        buf_fini(&c->levels[i].page);
    }
    buf_fini(&c->last);
    *c = (struct bolt_cursor){0};
}

/* Checks that keys ascend through the whole tree, which also rules out a page
 * that occurs twice. */
static bool key_ascends(struct bolt_cursor *c, struct bytes key)
{
    const bool rises = !c->any || bytes_compare(buf_bytes(&c->last), key) < 0;
    buf_clear(&c->last);
    buf_append(&c->last, key);
    c->any = true;
    return rises;
}

enum status bolt_cursor_next(struct bolt_cursor *c, bool *ret_found,
                             struct bolt_item *ret, struct fault *reterr)
{
    *ret_found = false;
    while (c->depth > 0) {
        struct bolt_level *l = &c->levels[c->depth - 1];
        if (l->next == l->count) {
            c->depth--;
            continue;
        }
        if (!l->is_leaf) {
            const enum status st = read_page(c, next_child(l), reterr);
            if (st != ST_OK) {
                return st;
            }
            continue;
        }
        const uint64_t page = get_u64(l->page.data);
        if (!next_leaf_item(l, ret)) {
            return corrupt(page,
                           "an entry extends past the end of its database page",
                           reterr);
        }
        if (!key_ascends(c, ret->key)) {
            return corrupt(
                page, "the keys on the database page are out of order", reterr);
        }
        *ret_found = true;
        return ST_OK;
    }
    return ST_OK;
}

/* --- finding buckets --- */

static enum status bucket_of(const struct bolt_item *i, struct bolt_bucket *ret,
                             struct fault *reterr)
{
    if (!i->is_bucket || i->value.size < BOLT_BUCKET_SIZE) {
        return fault_set(reterr, ST_CORRUPT, "'%.*s' is not a valid bucket",
                         (int)(i->key.size < 64 ? i->key.size : 64),
                         (const char *)i->key.data);
    }
    ret->root = get_u64(i->value.data);
    if (ret->root == 0) {
        buf_append(&ret->page, bytes_after(i->value, BOLT_BUCKET_SIZE));
    }
    return ST_OK;
}

enum status bolt_find(const struct bolt_file *f, struct bytes name,
                      bool *ret_found, struct bolt_bucket *ret,
                      struct fault *reterr)
{
    struct bolt_cursor c;
    struct bolt_item i;
    bool more = true;
    *ret = (struct bolt_bucket){0};
    *ret_found = false;
    enum status st = bolt_cursor_begin(&c, f, NULL, reterr);
    while (st == ST_OK && more && !*ret_found) {
        st = bolt_cursor_next(&c, &more, &i, reterr);
        if (st == ST_OK && more && bytes_equal(i.key, name)) {
            *ret_found = true;
            st = bucket_of(&i, ret, reterr);
        }
    }
    bolt_cursor_end(&c);
    return st;
}

void bolt_bucket_fini(struct bolt_bucket *b)
{
    buf_fini(&b->page);
}
