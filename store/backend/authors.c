#include "store/backend/authors.h"

#include <stdlib.h>

#include "lib/base/codec.h"
#include "lib/base/hash/crc32c.h"
#include "lib/kv/author.h"

/* A row keyed by author number. Its head is the reference count, and its value
 * is the author's record. */
#define ROW_BY_NUMBER 3
/* A row keyed by the author's record. Its head is the author's number. */
#define ROW_BY_RECORD 4
#define PREFIX_SIZE   9U

struct author_count {
    struct hmap_node number_node, record_node;
    struct author_count *next;
    uint64_t number;
    struct bytes record; /* the encoded author; empty if not yet read */
    int64_t change;      /* change of the reference count */
    bool is_new;         /* in a flush: the author is not in the table yet */
    bool is_unused;      /* in a flush: no version refers to the author now */
    bool is_indexed;     /* in an import: the author has a ROW_BY_RECORD */
};

struct row_key {
    uint8_t data[PREFIX_SIZE + KV_AUTHOR_SIZE_MAX];
};

/* Builds the key of a ROW_BY_NUMBER. The number is inverted so that the highest
 * sorts first, where one seek finds it. */
static struct bytes key_of_number(struct row_key *k, uint64_t number)
{
    put_u64_be(k->data, 0);
    k->data[8] = ROW_BY_NUMBER;
    put_u64_be(k->data + PREFIX_SIZE, ~number);
    return (struct bytes){k->data, PREFIX_SIZE + 8};
}

/* Returns 0 if this is not the key of a ROW_BY_NUMBER. */
static uint64_t number_of_key(struct bytes key)
{
    return key.size == PREFIX_SIZE + 8 && authors_has_key(key) &&
                   key.data[8] == ROW_BY_NUMBER
               ? ~get_u64_be(key.data + PREFIX_SIZE)
               : 0;
}

static struct bytes key_of_record(struct row_key *k, struct bytes record)
{
    must(record.size > 0 && record.size <= KV_AUTHOR_SIZE_MAX);
    put_u64_be(k->data, 0);
    k->data[8] = ROW_BY_RECORD;
    memcpy(k->data + PREFIX_SIZE, record.data, record.size);
    return (struct bytes){k->data, PREFIX_SIZE + record.size};
}

bool authors_has_key(struct bytes key)
{
    return key.size > PREFIX_SIZE && get_u64_be(key.data) == 0 &&
           (key.data[8] == ROW_BY_NUMBER || key.data[8] == ROW_BY_RECORD);
}

/* Decodes row->head, which holds a reference count in a ROW_BY_NUMBER and an
 * author number in a ROW_BY_RECORD. Returns 0 if it is malformed. */
static uint64_t head_of(const struct row *row)
{
    struct reader r = reader_of(row->head);
    const uint64_t n = read_varint(&r);
    return reader_done(&r) && n < INT64_MAX ? n : 0;
}

static bool is_author_row(const struct row *row)
{
    return head_of(row) > 0 && row->value.size > 0 &&
           kv_author_is_valid(row->value, KV_AUTHOR_MEMBER);
}

static enum status find_row(const struct tree *t, uint64_t number,
                            struct row *ret, struct fault *reterr)
{
    struct row_key k;
    const struct bytes key = key_of_number(&k, number);
    bool found;
    const enum status st = tree_get(t, key, &found, ret, reterr);
    if (st != ST_OK) {
        return st;
    }
    return found && is_author_row(ret)
               ? row_check_value(ret, reterr)
               : tree_corrupt(t, key,
                              "the author of a revision is missing from the "
                              "stored history",
                              reterr);
}

enum status version_find_author(const struct store *s, struct version *v,
                                struct fault *reterr)
{
    if (v->author_number == 0) {
        return ST_OK;
    }
    /* Casting away const is safe: this only fills the cache of authors, which
     * changes no read's result. */
    struct view *view = (struct view *)(uintptr_t)&s->view;
    struct view_author *cached =
        &view->authors[v->author_number % count_of(view->authors)];
    if (cached->number != v->author_number) {
        struct row row;
        const enum status st =
            find_row(&view->trees[TREE_LEASES], v->author_number, &row, reterr);
        if (st != ST_OK) {
            return st;
        }
        *cached = (struct view_author){v->author_number, row.value};
    }
    v->author = cached->record;
    v->author_number = 0;
    return ST_OK;
}

/* --- counting references to authors --- */

void author_counts_fini(struct author_counts *c)
{
    hmap_fini(&c->by_number);
    hmap_fini(&c->by_record);
    arena_fini(&c->arena);
    *c = (struct author_counts){.all = NULL};
}

/* Returns the entry for the number, and creates it if it is missing. */
static struct author_count *count_by_number(struct author_counts *c,
                                            uint64_t number)
{
    for (struct hmap_node *n = hmap_first(&c->by_number, hash_u64(number));
         n != NULL; n = hmap_next(n)) {
        struct author_count *a =
            container_of(n, struct author_count, number_node);
        if (a->number == number) {
            return a;
        }
    }
    struct author_count *a = arena_get_zeroed(&c->arena, sizeof *a);
    a->number = number;
    a->next = c->all;
    c->all = a;
    hmap_insert(&c->by_number, &a->number_node, hash_u64(number));
    return a;
}

static struct author_count *count_by_record(const struct author_counts *c,
                                            struct bytes record)
{
    for (struct hmap_node *n = hmap_first(&c->by_record, hash_bytes(record, 0));
         n != NULL; n = hmap_next(n)) {
        struct author_count *a =
            container_of(n, struct author_count, record_node);
        if (bytes_equal(a->record, record)) {
            return a;
        }
    }
    return NULL;
}

void author_counts_add(struct author_counts *c, uint64_t number, int change)
{
    if (number != 0) {
        count_by_number(c, number)->change += change;
    }
}

/* --- updating the author table in a flush --- */

static enum status find_highest(struct author_counts *c, const struct tree *t,
                                struct fault *reterr)
{
    struct row_key k;
    struct tree_cursor cursor = {0};
    enum status st = tree_cursor_open(&cursor, t, reterr);
    if (st == ST_OK) {
        st = tree_cursor_seek(&cursor, key_of_number(&k, UINT64_MAX), reterr);
    }
    if (st == ST_OK && !cursor.at_end) {
        c->highest = number_of_key(cursor.row.key);
    }
    tree_cursor_close(&cursor);
    return st;
}

/* Finds or assigns the number of an author that is new to this flush. */
static enum status look_up(struct author_counts *c, const struct tree *t,
                           struct bytes record, struct fault *reterr)
{
    struct row_key k;
    struct row row;
    bool found;
    enum status st =
        tree_get(t, key_of_record(&k, record), &found, &row, reterr);
    if (st == ST_OK && !found && c->highest == 0) {
        st = find_highest(c, t, reterr);
    }
    if (st != ST_OK) {
        return st;
    }
    const uint64_t number = found ? head_of(&row) : ++c->highest;
    struct author_count *a = count_by_number(c, number);
    if (number == 0 || a->record.size > 0) {
        return tree_corrupt(t, key_of_record(&k, record),
                            "an author's ID is wrong", reterr);
    }
    /* No copy is needed: the record lies in the frozen memtable, which outlives
     * the flush. */
    a->record = record;
    a->is_new = !found;
    hmap_insert(&c->by_record, &a->record_node, hash_bytes(record, 0));
    c->last = a;
    return ST_OK;
}

enum status authors_number(struct author_counts *c, const struct tree *t,
                           struct bytes record, uint64_t *ret,
                           struct fault *reterr)
{
    /* Comparing pointers suffices here: memtable_add() lets successive versions
     * by one author share the record's bytes. */
    if (c->last == NULL || c->last->record.data != record.data) {
        c->last = count_by_record(c, record);
    }
    const enum status st =
        c->last == NULL ? look_up(c, t, record, reterr) : ST_OK;
    if (st == ST_OK) {
        c->last->change++;
        *ret = c->last->number;
    }
    return st;
}

/* Adds the stored reference count to a->change, which becomes the new count. */
static enum status add_stored(struct author_counts *c, const struct tree *t,
                              struct author_count *a, struct fault *reterr)
{
    struct row row;
    const enum status st = find_row(t, a->number, &row, reterr);
    if (st != ST_OK) {
        return st;
    }
    a->record = arena_copy(&c->arena, row.value);
    a->change += (int64_t)head_of(&row);
    a->is_unused = a->change == 0;
    return a->change >= 0
               ? ST_OK
               : tree_corrupt(t, row.key,
                              "an author's reference count is wrong", reterr);
}

static int by_falling_number(const void *a, const void *b)
{
    const struct author_count *x = a, *y = b;
    return x->number > y->number ? -1 : x->number < y->number;
}

static int by_record(const void *a, const void *b)
{
    const struct author_count *x = a, *y = b;
    return bytes_compare(x->record, y->record);
}

static enum status write_row(struct tree_writer *w, struct bytes key,
                             bool is_unused, uint64_t n, struct bytes value,
                             struct fault *reterr)
{
    bool found;
    if (is_unused) {
        return tree_delete(w, key, &found, reterr);
    }
    scoped_buf head = {0};
    write_varint(&head, n);
    return tree_put(w, key, buf_bytes(&head), value, crc32c(0, value), reterr);
}

static enum status write_rows(struct tree *t, struct author_count *list,
                              size_t count, struct fault *reterr)
{
    struct tree_writer w = {0};
    struct row_key k;
    enum status st = tree_writer_begin(&w, t, reterr);
    qsort(list, count, sizeof *list, by_falling_number);
    for (size_t i = 0; i < count && st == ST_OK; i++) {
        const struct author_count *a = &list[i];
        st = write_row(&w, key_of_number(&k, a->number), a->is_unused,
                       (uint64_t)a->change, a->record, reterr);
    }
    qsort(list, count, sizeof *list, by_record);
    for (size_t i = 0; i < count && st == ST_OK; i++) {
        const struct author_count *a = &list[i];
        if (a->is_new || a->is_unused) {
            st = write_row(&w, key_of_record(&k, a->record), a->is_unused,
                           a->number, BYTES_NONE, reterr);
        }
    }
    if (st == ST_OK) {
        st = tree_writer_end(&w, reterr);
    }
    tree_writer_fini(&w);
    return st;
}

enum status authors_write(struct author_counts *c, struct tree *t,
                          struct fault *reterr)
{
    struct author_count *list =
        arena_get(&c->arena, c->by_number.count * sizeof *list);
    size_t count = 0;
    enum status st = ST_OK;
    for (const struct author_count *a = c->all; a != NULL && st == ST_OK;
         a = a->next) {
        if (a->change != 0) {
            list[count] = *a;
            st = a->is_new ? ST_OK : add_stored(c, t, &list[count], reterr);
            count++;
        }
    }
    return st == ST_OK && count > 0 ? write_rows(t, list, count, reterr) : st;
}

/* --- verifying the author table of an imported snapshot --- */

bool authors_check_row(struct author_counts *c, const struct row *row)
{
    if (row->key.data[8] == ROW_BY_NUMBER) {
        const uint64_t number = number_of_key(row->key);
        struct author_count *a = count_by_number(c, number);
        a->record = arena_copy(&c->arena, row->value);
        return is_author_row(row) && number <= INT64_MAX / 4 &&
               a->change == (int64_t)head_of(row);
    }
    struct author_count *a = count_by_number(c, head_of(row));
    a->is_indexed = true;
    return row->value.size == 0 &&
           bytes_equal(a->record, bytes_after(row->key, PREFIX_SIZE));
}

bool authors_are_complete(const struct author_counts *c)
{
    for (const struct author_count *a = c->all; a != NULL; a = a->next) {
        if (!a->is_indexed) {
            return false;
        }
    }
    return true;
}
