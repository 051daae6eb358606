/* Counting who names a piece.
 *
 * A flush knows of each version whose row it writes or takes away; what it does
 * to the counts is added up and written at its end, in the order of the rows:
 * first the pieces, then the counts. */

#include "store/large/refcount.h"

#include <stdlib.h>

#include "lib/base/codec.h"
#include "lib/base/must.h"
#include "store/backend/record.h"

void counted_fini(struct counted *c)
{
    hmap_fini(&c->by_id);
    arena_fini(&c->arena);
    *c = (struct counted){.by_id = {0}};
}

struct counted_piece *counted_find(const struct counted *c, uint64_t id)
{
    for (struct hmap_node *n = hmap_first(&c->by_id, hash_u64(id)); n != NULL;
         n = hmap_next(n)) {
        struct counted_piece *p = container_of(n, struct counted_piece, node);
        if (p->piece.id == id) {
            return p;
        }
    }
    return NULL;
}

bool counted_add(struct counted *c, struct bytes list, int count)
{
    struct reader r = reader_of(list);
    struct piece piece;
    while (pieces_read(&r, &piece)) {
        struct counted_piece *p = counted_find(c, piece.id);
        if (p == NULL) {
            p = arena_get_zeroed(&c->arena, sizeof *p);
            p->piece = piece;
            p->next = c->all;
            c->all = p;
            hmap_insert(&c->by_id, &p->node, hash_u64(piece.id));
        }
        if (p->piece.size != piece.size || p->piece.crc != piece.crc) {
            return false;
        }
        p->count += count;
    }
    return reader_done(&r);
}

enum status counted_forget(struct counted *c, const struct tree *t,
                           const struct row *row, struct fault *reterr)
{
    if (!record_is_pieced(row->head)) {
        return ST_OK;
    }
    const enum status st = row_check_value(row, reterr);
    if (st == ST_OK && !counted_add(c, row->value, -1)) {
        return tree_corrupt(t, row->key, "a list of pieces cannot be read",
                            reterr);
    }
    return st;
}

static enum status put_data(struct tree_writer *w, const struct mem_piece *m,
                            const struct piece *p, struct fault *reterr)
{
    uint8_t key[PIECE_KEY_SIZE];
    piece_key_write(key, PIECE_DATA, p->id);
    return tree_put(w, (struct bytes){key, sizeof key}, BYTES_NONE, m->bytes,
                    p->crc, reterr);
}

enum status counted_write_new(struct store_flush *f, struct fault *reterr)
{
    for (const struct mem_naming *n = memtable_namings(f->frozen); n != NULL;
         n = n->next) {
        const bool ok = counted_add(f->counted, n->list, n->count);
        must(ok); /* it was made here */
    }
    if (memtable_pieces(f->frozen) == NULL) {
        return ST_OK;
    }
    struct tree_writer w = {0};
    enum status st = tree_writer_begin(&w, &f->trees[TREE_LEASES], reterr);
    for (const struct mem_piece *m = memtable_pieces(f->frozen);
         m != NULL && st == ST_OK; m = m->next) {
        struct counted_piece *p = counted_find(f->counted, m->id);
        if (p != NULL && p->count > 0) {
            st = put_data(&w, m, &p->piece, reterr);
            p->rows |= PIECE_DATA;
        }
    }
    if (st == ST_OK) {
        st = tree_writer_end(&w, reterr);
    }
    tree_writer_fini(&w);
    return st;
}

/* --- the end --- */

/* A piece whose count changes. */
struct change_of_count {
    uint64_t id;
    uint64_t before, now;
    bool is_there;
};

static int by_id(const void *a, const void *b)
{
    const struct change_of_count *x = a;
    const struct change_of_count *y = b;
    return x->id < y->id ? -1 : x->id > y->id;
}

static enum status read_count(const struct tree *t,
                              const struct counted_piece *p,
                              struct change_of_count *ret, struct fault *reterr)
{
    uint8_t bytes[PIECE_KEY_SIZE];
    piece_key_write(bytes, PIECE_COUNT, p->piece.id);
    const struct bytes key = {bytes, sizeof bytes};
    struct row row;
    bool found;
    const enum status st = tree_get(t, key, &found, &row, reterr);
    if (st != ST_OK) {
        return st;
    }
    struct reader r = reader_of(found ? row.head : BYTES_NONE);
    const uint64_t before = found ? read_varint(&r) : 0;
    const int64_t now = (int64_t)before + p->count;
    *ret = (struct change_of_count){.id = p->piece.id,
                                    .before = before,
                                    .now = (uint64_t)now,
                                    .is_there =
                                        found || (p->rows & PIECE_DATA) != 0};
    if (!reader_done(&r) || now < 0 || (now > 0 && !ret->is_there)) {
        return tree_corrupt(t, key, "the count of a piece is wrong", reterr);
    }
    return ST_OK;
}

static enum status write_counts(struct tree *t,
                                const struct change_of_count *list,
                                size_t count, struct fault *reterr)
{
    struct tree_writer w = {0};
    struct buf head = {0};
    uint8_t bytes[PIECE_KEY_SIZE];
    const struct bytes key = {bytes, sizeof bytes};
    bool found;
    enum status st = tree_writer_begin(&w, t, reterr);
    for (size_t i = 0; i < count && st == ST_OK; i++) {
        if (list[i].now == 0 && list[i].is_there) {
            piece_key_write(bytes, PIECE_DATA, list[i].id);
            st = tree_delete(&w, key, &found, reterr);
        }
    }
    for (size_t i = 0; i < count && st == ST_OK; i++) {
        piece_key_write(bytes, PIECE_COUNT, list[i].id);
        buf_clear(&head);
        write_varint(&head, list[i].now);
        if (list[i].now > 0) {
            st = tree_put(&w, key, buf_bytes(&head), BYTES_NONE, 0, reterr);
        } else if (list[i].before > 0) {
            st = tree_delete(&w, key, &found, reterr);
        }
    }
    if (st == ST_OK) {
        st = tree_writer_end(&w, reterr);
    }
    tree_writer_fini(&w);
    buf_fini(&head);
    return st;
}

enum status counted_settle(struct store_flush *f, struct fault *reterr)
{
    struct tree *t = &f->trees[TREE_LEASES];
    const size_t max = f->counted->by_id.count;
    size_t count = 0;
    enum status st = ST_OK;
    if (max == 0) {
        return ST_OK;
    }
    struct change_of_count *list = xmalloc(max * sizeof *list);
    for (const struct counted_piece *p = f->counted->all;
         p != NULL && st == ST_OK; p = p->next) {
        if (p->count != 0 || (p->rows & PIECE_DATA) != 0) {
            st = read_count(t, p, &list[count++], reterr);
        }
    }
    if (st == ST_OK) {
        qsort(list, count, sizeof *list, by_id);
        st = write_counts(t, list, count, reterr);
    }
    free(list);
    return st;
}
