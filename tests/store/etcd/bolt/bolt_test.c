/* Written files are read back in bounded memory, and corruption is reported.
 * tests/real/ops/etcd/etcd_files_test.py checks that bbolt itself reads them.
 */

#include <stdlib.h>

#include "lib/base/must.h"
#include "lib/base/prng.h"
#include "store/etcd/bolt/format.h"
#include "store/etcd/bolt/read.h"
#include "store/etcd/bolt/write.h"
#include "tests/support/test.h"

static enum status read_buf(void *arg, uint64_t at, uint8_t *to, size_t size,
                            struct fault *reterr)
{
    const struct buf *file = arg;
    (void)reterr;
    EXPECT(at + size <= file->size);
    memcpy(to, file->data + at, size);
    return ST_OK;
}

static struct bolt_source source_of(struct buf *file)
{
    return (struct bolt_source){
        .read = read_buf, .arg = file, .size = file->size};
}

static size_t key_of(uint64_t i, uint8_t *to)
{
    put_u64_be(to, i);
    memset(to + 8, 'k', 16);
    return 8 + (size_t)i % 10;
}

static size_t value_size(uint64_t i, size_t large)
{
    return i % 1000 == 7 ? large : (size_t)(i * 7 % 300);
}

/* Writes a small bucket, one with its own page, and two large ones that grow
 * alternately. The plan has a few more rows than are written. */
static void make(uint64_t rows, size_t large, struct buf *to)
{
    static uint8_t value[100000];
    uint8_t key[32];
    const struct bolt_row small[] = {{bytes_of("a"), bytes_of("1")},
                                     {bytes_of("b"), bytes_of("")}};
    const struct bolt_row page[] = {{bytes_of("p"), {value, 5000}}};
    struct bolt_plan plans[] = {
        {.name = "even", .rows_max = 3, .bytes_max = 100, .key_max = 24},
        {.name = "nothing"},
        {.name = "odd", .rows_max = 3, .bytes_max = 100, .key_max = 24},
        {.name = "page", .rows = page, .rows_count = 1},
        {.name = "small", .rows = small, .rows_count = 2}};
    plans[0].row_max = plans[2].row_max = 24 + 300 + large;
    for (uint64_t i = 0; i < rows; i++) {
        struct bolt_plan *p = &plans[i % 2 * 2];
        p->rows_max++;
        p->bytes_max += key_of(i, key) + value_size(i, large);
    }
    struct bolt_writer *w = bolt_writer_new(plans, count_of(plans), to);
    for (uint64_t i = 0; i < rows; i++) {
        const struct bytes k = {key, key_of(i, key)};
        EXPECT(bolt_writer_put(
            w, i % 2 * 2, k, (struct bytes){value, value_size(i, large)}, to));
    }
    for (bool done = false; !done;) {
        EXPECT(bolt_writer_end(w, to, &done));
    }
    EXPECT_INT(to->size, bolt_writer_size(w));
    bolt_writer_free(w);
}

/* Reads a bucket to its end, and counts its rows. */
static enum status count(const struct bolt_file *f, const char *name,
                         uint64_t *ret, struct fault *reterr)
{
    struct bolt_bucket bucket;
    struct bolt_cursor c = {0};
    struct bolt_item row;
    bool found;
    *ret = 0;
    enum status st = bolt_find(f, bytes_of(name), &found, &bucket, reterr);
    if (st == ST_OK) {
        st = bolt_cursor_begin(&c, f, &bucket, reterr);
    }
    while (st == ST_OK && found) {
        st = bolt_cursor_next(&c, &found, &row, reterr);
        *ret += st == ST_OK && found;
    }
    bolt_cursor_end(&c);
    bolt_bucket_fini(&bucket);
    return st;
}

static uint64_t rows_of(struct buf *file, const char *name)
{
    struct bolt_file f;
    struct fault fault;
    uint64_t rows;
    const struct bolt_source source = source_of(file);
    EXPECT_INT(bolt_open(&f, &source, &fault), ST_OK);
    EXPECT_INT(count(&f, name, &rows, &fault), ST_OK);
    return rows;
}

/* --- bbolt's invariants, from its node.go, bucket.go and tx_check.go --- */

struct walk {
    const struct buf *file;
    bool *is_used; /* by page */
    struct bytes last_key;
    int leaf_depth; /* -1: no leaf yet */
    uint64_t rows;
};

static unsigned get_u16(const uint8_t *at)
{
    return (unsigned)at[0] | (unsigned)at[1] << 8;
}

/* A page with its overflow; no other reference may include any of it. */
static struct bytes claim_page(struct walk *w, uint64_t number)
{
    const uint64_t pages_count = w->file->size / 4096;
    EXPECT(number >= 2 && number < pages_count);
    const uint8_t *page = w->file->data + number * 4096;
    const uint64_t pages = (uint64_t)get_u32(page + 12) + 1;
    EXPECT_INT(get_u64(page), number);
    EXPECT(number + pages <= pages_count);
    for (uint64_t i = number; i < number + pages; i++) {
        EXPECT(!w->is_used[i]);
        w->is_used[i] = true;
    }
    return (struct bytes){page, pages * 4096};
}

static struct bolt_row row_at(struct bytes page, size_t i)
{
    const bool is_leaf = get_u16(page.data + 8) == BOLT_LEAF;
    const uint8_t *element = page.data + BOLT_HEAD_SIZE + i * BOLT_ELEMENT_SIZE;
    const uint8_t *sizes = is_leaf ? element + 4 : element;
    const struct bytes key = {element + get_u32(sizes), get_u32(sizes + 4)};
    const struct bytes value = {key.data + key.size,
                                is_leaf ? get_u32(sizes + 8) : 0};
    EXPECT(key.size > 0 && key.size <= 32768);
    EXPECT(value.data + value.size <= page.data + page.size);
    return (struct bolt_row){key, value};
}

static void walk_tree(struct walk *w, struct bytes page, int depth)
{
    const unsigned count = get_u16(page.data + 10);
    EXPECT(count < 0xffff);
    if (get_u16(page.data + 8) == BOLT_LEAF) {
        EXPECT(count > 0 || depth == 0);
        EXPECT(w->leaf_depth < 0 || w->leaf_depth == depth);
        w->leaf_depth = depth;
        w->rows += count;
        for (size_t i = 0; i < count; i++) {
            EXPECT(bytes_compare(w->last_key, row_at(page, i).key) < 0);
            w->last_key = row_at(page, i).key;
        }
        return;
    }
    EXPECT_INT(get_u16(page.data + 8), BOLT_BRANCH);
    EXPECT(count >= 2);
    for (size_t i = 0; i < count; i++) {
        const struct bytes child = claim_page(
            w, get_u64(page.data + BOLT_HEAD_SIZE + i * BOLT_ELEMENT_SIZE + 8));
        /* A changed page finds its element in the parent by its first key. */
        EXPECT_BYTES(row_at(child, 0).key, row_at(page, i).key);
        walk_tree(w, child, depth + 1);
    }
}

/* Returns the state after the last bucket. */
static struct walk expect_invariants(const struct buf *file)
{
    bool *is_used = xcalloc(file->size / 4096, sizeof *is_used);
    const struct walk fresh = {
        .file = file, .is_used = is_used, .leaf_depth = -1};
    for (uint64_t i = 0; i < 2; i++) {
        const uint8_t *meta = file->data + i * 4096 + BOLT_HEAD_SIZE;
        EXPECT_INT(get_u64(meta + 40) * 4096, file->size);
        EXPECT_INT(get_u64(meta + 48) % 2, i); /* a commit replaces the older */
    }
    struct walk w = fresh;
    const struct bytes list =
        claim_page(&w, get_u64(file->data + BOLT_HEAD_SIZE + 16));
    walk_tree(&w, list, 0);
    for (size_t i = 0; i < get_u16(list.data + 10); i++) {
        const struct bytes bucket = row_at(list, i).value;
        const uint64_t root = get_u64(bucket.data);
        const struct bytes page = root != 0
                                      ? claim_page(&w, root)
                                      : bytes_after(bucket, BOLT_BUCKET_SIZE);
        w = fresh;
        walk_tree(&w, page, 0);
        EXPECT(root != 0 || (w.leaf_depth == 0 && page.size <= 4096 / 4 &&
                             get_u64(page.data) == 0));
    }
    free(is_used);
    return w;
}

/* Writes one large bucket, whose plan has `spare` more rows than are written.
 * Returns the depth of its leaves. */
static int expect_valid_tree(const size_t *sizes, size_t count, size_t key_size,
                             uint64_t spare)
{
    static const uint8_t value[200000];
    uint8_t key[BOLT_LARGE_KEY_MAX] = {0};
    struct buf file = {0};
    struct bolt_plan p = {.name = "b",
                          .rows_max = count + spare,
                          .rows_min = spare > 0 ? 0 : count,
                          .key_max = key_size};
    for (size_t i = 0; i < count; i++) {
        const uint64_t size = key_size + sizes[i];
        p.bytes_max += size;
        p.row_max = size > p.row_max ? size : p.row_max;
    }
    struct bolt_writer *w = bolt_writer_new(&p, 1, &file);
    for (size_t i = 0; i < count; i++) {
        put_u64_be(key, i);
        EXPECT(bolt_writer_put(w, 0, (struct bytes){key, key_size},
                               (struct bytes){value, sizes[i]}, &file));
    }
    for (bool done = false; !done;) {
        EXPECT(bolt_writer_end(w, &file, &done));
    }
    EXPECT_INT(file.size, bolt_writer_size(w));
    const struct walk last = expect_invariants(&file);
    EXPECT_INT(last.rows, count);
    bolt_writer_free(w);
    buf_fini(&file);
    return last.leaf_depth;
}

/* bbolt reads a tree that breaks its invariants, but panics when it deletes
 * from one.  Every number of rows is tried, so each level ends in every way. */
TEST(bolt, a_tree_of_any_size_has_the_invariants_of_bbolt)
{
    size_t sizes[200];
    int depth_max = 0;
    for (size_t count = 0; count < count_of(sizes); count++) {
        sizes[count] = 2800;
        const int depth =
            expect_valid_tree(sizes, count, BOLT_LARGE_KEY_MAX, count % 2);
        depth_max = depth > depth_max ? depth : depth_max;
    }
    EXPECT(depth_max >= 2);
}

TEST(bolt, a_tree_of_any_shape_has_the_invariants_of_bbolt)
{
    static const size_t limits[] = {1, 40, 3100, 4100, 50000, 200000};
    size_t sizes[40];
    struct prng p;
    prng_init(&p, test_seed());
    for (int round = 0; round < 1500; round++) {
        const size_t count = prng_below(&p, round % 4 ? 5 : count_of(sizes));
        for (size_t i = 0; i < count; i++) {
            sizes[i] = prng_below(&p, limits[prng_below(&p, count_of(limits))]);
        }
        (void)expect_valid_tree(sizes, count, 8 + prng_below(&p, 249),
                                prng_below(&p, 3));
    }
}

static void check(uint64_t rows, size_t large)
{
    struct buf file = {0};
    struct bolt_file f;
    struct bolt_bucket bucket;
    struct bolt_cursor c;
    struct bolt_item row;
    struct fault fault;
    bool found;
    make(rows, large, &file);
    (void)expect_invariants(&file);
    const struct bolt_source source = source_of(&file);
    EXPECT_INT(bolt_open(&f, &source, &fault), ST_OK);
    EXPECT_INT(rows_of(&file, "small"), 2);
    EXPECT_INT(rows_of(&file, "page"), 1);
    EXPECT_INT(rows_of(&file, "nothing"), 0);
    EXPECT_INT(rows_of(&file, "unheard of"), 0);
    for (uint64_t first = 0; first < 2; first++) {
        EXPECT_INT(bolt_find(&f, bytes_of(first == 0 ? "even" : "odd"), &found,
                             &bucket, &fault),
                   ST_OK);
        EXPECT(found);
        EXPECT_INT(bolt_cursor_begin(&c, &f, &bucket, &fault), ST_OK);
        for (uint64_t i = first; i < rows; i += 2) {
            uint8_t key[32];
            EXPECT_INT(bolt_cursor_next(&c, &found, &row, &fault), ST_OK);
            EXPECT(found && !row.is_bucket);
            EXPECT_BYTES(row.key, ((struct bytes){key, key_of(i, key)}));
            EXPECT_INT(row.value.size, value_size(i, large));
        }
        EXPECT_INT(bolt_cursor_next(&c, &found, &row, &fault), ST_OK);
        EXPECT(!found);
        bolt_cursor_end(&c);
        bolt_bucket_fini(&bucket);
    }
    buf_fini(&file);
}

/* From no row to several levels of pages, with values larger than any page. */
TEST(bolt, what_is_written_is_read)
{
    static const uint64_t sizes[] = {0, 1, 2, 3, 40, 1000, 30000, 100000};
    for (size_t i = 0; i < count_of(sizes); i++) {
        check(sizes[i], 10);
        check(sizes[i], 90000);
    }
}

/* Rows beyond the plan would overwrite the pages reserved for the roots. */
TEST(bolt, more_than_was_planned_is_refused)
{
    struct buf file = {0};
    const struct bolt_plan plan = {
        .name = "b", .rows_max = 2, .bytes_max = 6, .key_max = 2, .row_max = 7};
    struct bolt_writer *w = bolt_writer_new(&plan, 1, &file);
    EXPECT(!bolt_writer_put(w, 0, bytes_of("key"), bytes_of(""), &file));
    EXPECT(!bolt_writer_put(w, 0, bytes_of("k"), bytes_of("123456"), &file));
    EXPECT(bolt_writer_put(w, 0, bytes_of("a"), bytes_of("1"), &file));
    EXPECT(bolt_writer_put(w, 0, bytes_of("b"), bytes_of("1"), &file));
    EXPECT(!bolt_writer_put(w, 0, bytes_of("c"), bytes_of("1"), &file));
    bolt_writer_free(w);
    buf_fini(&file);
}

/* Either meta page is enough to read the file. It is unreadable only if both
 * are corrupt. */
TEST(bolt, one_good_meta_page_is_enough)
{
    struct buf file = {0};
    struct bolt_file f;
    struct fault fault;
    make(100, 10, &file);
    const struct bolt_source source = source_of(&file);
    for (size_t i = 0; i < 2; i++) {
        uint8_t *byte = file.data + i * 4096 + 40;
        *byte ^= 1;
        EXPECT_INT(rows_of(&file, "even"), 50);
        *byte ^= 1;
    }
    file.data[40] ^= 1;
    file.data[4096 + 40] ^= 1;
    EXPECT_INT(bolt_open(&f, &source, &fault), ST_CORRUPT);
    buf_fini(&file);
}

struct counted {
    struct buf file;
    uint64_t bytes; /* bytes read so far */
};

static enum status read_and_count(void *arg, uint64_t at, uint8_t *to,
                                  size_t size, struct fault *reterr)
{
    struct counted *c = arg;
    c->bytes += size;
    return read_buf(&c->file, at, to, size, reterr);
}

/* The file refers a hundred times to one page that is as large as the file and
 * has no keys that could be out of order. */
TEST(bolt, no_more_is_read_than_there_is)
{
    struct counted c = {0};
    struct bolt_file f;
    struct fault fault;
    uint64_t rows;
    make(2000, 5000, &c.file);
    const struct bolt_source source = {
        .read = read_and_count, .arg = &c, .size = c.file.size};
    uint8_t *branch = c.file.data + (size_t)2 * 4096;
    uint8_t *leaf = branch + 4096;
    memset(branch + 8, 0, 2 * 4096 - 8);
    branch[8] = BOLT_BRANCH;
    branch[10] = 100;
    for (size_t i = 0; i < 100; i++) {
        put_u64(branch + BOLT_HEAD_SIZE + i * BOLT_ELEMENT_SIZE + 8, 3);
    }
    put_u64(leaf, 3);
    leaf[8] = BOLT_LEAF;
    put_u32(leaf + 12, (uint32_t)(c.file.size / 4096 - 4));
    EXPECT_INT(bolt_open(&f, &source, &fault), ST_OK);
    EXPECT_INT(count(&f, "even", &rows, &fault), ST_CORRUPT);
    EXPECT(c.bytes < 2 * c.file.size);
    buf_fini(&c.file);
}

/* After any change of a byte, reading returns rows or reports corruption. */
TEST(bolt, damage_is_told_and_never_followed)
{
    struct buf file = {0};
    struct prng p;
    size_t told = 0;
    prng_init(&p, test_seed());
    make(2000, 5000, &file);
    const struct bolt_source source = source_of(&file);
    for (int i = 0; i < 3000; i++) {
        struct bolt_file f;
        struct fault fault;
        uint64_t rows;
        /* Mostly change the headers of pages and elements. */
        const size_t page = prng_below(&p, file.size / 4096) * 4096;
        uint8_t *byte = file.data + page + prng_below(&p, i % 2 ? 64 : 4096);
        const uint8_t before = *byte;
        *byte = (uint8_t)prng_below(&p, 256);
        enum status st = bolt_open(&f, &source, &fault);
        if (st == ST_OK) {
            st = count(&f, "even", &rows, &fault);
        }
        EXPECT(st == ST_OK || st == ST_CORRUPT);
        told += st != ST_OK;
        *byte = before;
    }
    EXPECT(told > 100);
    buf_fini(&file);
}
