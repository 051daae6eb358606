/* Lists of pieces, and the values that they are. */

#include "store/large/chunks.h"

#include "lib/base/codec.h"
#include "lib/base/hash/crc32c.h"
#include "lib/base/must.h"
#include "store/apply.h"

void pieces_write(struct buf *to, const struct piece *p)
{
    write_varint(to, p->id);
    write_varint(to, p->size);
    write_u32(to, p->crc);
}

bool pieces_read(struct reader *r, struct piece *ret)
{
    if (r->left.size == 0) {
        return false;
    }
    const uint64_t id = read_varint(r);
    const uint64_t size = read_varint(r);
    *ret = (struct piece){id, (uint32_t)size, read_u32(r)};
    r->failed = r->failed || id == 0 || size == 0 || size > PIECE_SIZE_MAX;
    return reader_ok(r);
}

bool pieces_are_valid(struct bytes list, uint64_t size)
{
    struct reader r = reader_of(list);
    struct piece p;
    uint64_t sum = 0;
    while (pieces_read(&r, &p)) {
        sum += p.size;
    }
    return reader_done(&r) && sum == size;
}

void piece_key_write(uint8_t *to, enum piece_row row, uint64_t id)
{
    put_u64_be(to, 0);
    to[8] = (uint8_t)row;
    put_u64_be(to + 9, id);
}

bool piece_key_read(struct bytes key, enum piece_row *ret_row, uint64_t *ret_id)
{
    if (key.size != PIECE_KEY_SIZE || get_u64_be(key.data) != 0 ||
        (key.data[8] != PIECE_DATA && key.data[8] != PIECE_COUNT)) {
        return false;
    }
    *ret_row = (enum piece_row)key.data[8];
    *ret_id = get_u64_be(key.data + 9);
    return true;
}

/* --- reading --- */

static enum status find_in_file(const struct store *s, const struct piece *p,
                                struct bytes *ret, struct fault *reterr)
{
    const struct tree *t = &s->view.trees[TREE_LEASES];
    uint8_t bytes[PIECE_KEY_SIZE];
    piece_key_write(bytes, PIECE_DATA, p->id);
    const struct bytes key = {bytes, sizeof bytes};
    struct row row;
    bool found;
    const enum status st = tree_get(t, key, &found, &row, reterr);
    if (st != ST_OK) {
        return st;
    }
    if (!found || row.value.size != p->size || row.value_crc != p->crc) {
        return tree_corrupt(t, key, "a piece of a value is missing", reterr);
    }
    *ret = row.value;
    return file_map_has(t->map, row.value) ? row_check_value(&row, reterr)
                                           : ST_BUSY;
}

enum status piece_find(const struct store *s, const struct piece *p,
                       struct bytes *ret, struct fault *reterr)
{
    if (memtable_find_piece(s->active, p->id, ret) ||
        (s->frozen != NULL && memtable_find_piece(s->frozen, p->id, ret))) {
        must(ret->size == p->size);
        return ST_OK;
    }
    return find_in_file(s, p, ret, reterr);
}

/* The checksum of the list has been compared. */
static enum status bad_list(const struct store *s, struct bytes key,
                            struct fault *reterr)
{
    return tree_corrupt(&s->view.trees[TREE_CURRENT], key,
                        "a list of pieces cannot be read", reterr);
}

/* Its pieces one after the other, into `to`. Where memory lacks one it is asked
 * for all of them. */
static enum status each_piece(const struct store *s, struct bytes key,
                              const struct version *v, uint8_t *to,
                              struct fault *reterr)
{
    enum status st = ST_OK;
    struct reader r = reader_of(v->value);
    struct piece p;
    if (!pieces_are_valid(v->value, v->value_size)) {
        return bad_list(s, key, reterr);
    }
    while ((st == ST_OK || st == ST_BUSY) && pieces_read(&r, &p)) {
        struct bytes bytes;
        const enum status one = piece_find(s, &p, &bytes, reterr);
        if (one == ST_OK && st == ST_OK) {
            memcpy(to, bytes.data, bytes.size);
            to += bytes.size;
        }
        st = one == ST_OK ? st : one;
    }
    return st;
}

enum status pieces_check(const struct store *s, const atomic_bool *stop,
                         struct fault *reterr)
{
    uint8_t from[PIECE_KEY_SIZE];
    struct tree_cursor c = {0};
    enum piece_row kind;
    uint64_t id;
    enum status st = tree_cursor_open(&c, &s->view.trees[TREE_LEASES], reterr);
    piece_key_write(from, PIECE_DATA, 0);
    if (st == ST_OK) {
        st = tree_cursor_seek(&c, (struct bytes){from, sizeof from}, reterr);
    }
    while (st == ST_OK && !c.at_end && piece_key_read(c.row.key, &kind, &id) &&
           kind == PIECE_DATA) {
        st = atomic_load(stop)
                 ? fault_set(reterr, ST_CANCELED, "the hash is not wanted")
                 : row_check_value(&c.row, reterr);
        if (st == ST_OK) {
            st = tree_cursor_next(&c, reterr);
        }
    }
    tree_cursor_close(&c);
    return st;
}

/* Memory lacks the value.  The read goes on, to ask for the others as well; it
 * will come to nothing, and nobody sees the bytes. */
static void leave_out(struct arena *a, struct version *v)
{
    v->value = (struct bytes){arena_get(a, v->value_size), v->value_size};
    v->value_unchecked = false;
    v->pieced = false;
}

enum status value_whole(const struct store *s, struct arena *a,
                        struct bytes key, struct version *v,
                        struct fault *reterr)
{
    if (v->value_unchecked && !file_map_has(&s->view.map, v->value)) {
        leave_out(a, v);
        return ST_OK;
    }
    enum status st = version_check(key, v, reterr);
    if (st != ST_OK || !v->pieced) {
        return st;
    }
    uint8_t *whole = arena_get(a, v->value_size);
    st = each_piece(s, key, v, whole, reterr);
    if (st == ST_BUSY) {
        leave_out(a, v);
        return ST_OK;
    }
    if (st == ST_OK) {
        v->value = (struct bytes){whole, v->value_size};
        v->value_crc = v->whole_crc;
        v->pieced = false;
    }
    return st;
}

/* --- making a value --- */

/* A list that grows at its end: pieces that are there already, and bytes that
 * become new ones. */
struct making {
    struct apply *a;
    struct piece *list;
    size_t count, capacity;
    struct buf fresh; /* behind the list, in no piece yet */
    uint64_t size;
    uint32_t crc;
};

static void add_piece(struct making *m, const struct piece *p)
{
    m->list = arena_grow(m->a->arena, m->list, m->count, &m->capacity,
                         sizeof *m->list);
    m->list[m->count++] = *p;
}

/* What is fresh becomes pieces.  It takes along those before it that are no
 * longer than it is: so values that grow by little have few of them, and each
 * byte is written again only as often as what is behind it doubles. */
static enum status close_fresh(struct making *m)
{
    struct apply *a = m->a;
    size_t take = m->count, taken = 0;
    if (m->fresh.size == 0) {
        return ST_OK;
    }
    while (take > 0 && m->list[take - 1].size <= m->fresh.size + taken &&
           m->fresh.size + taken + m->list[take - 1].size <= PIECE_SIZE_MAX) {
        taken += m->list[--take].size;
    }
    if (taken > 0) {
        const size_t fresh = m->fresh.size;
        (void)buf_extend(&m->fresh, taken);
        memmove(m->fresh.data + taken, m->fresh.data, fresh);
    }
    for (size_t i = take, at = 0; i < m->count; i++) {
        struct bytes old;
        const enum status st = piece_find(a->s, &m->list[i], &old, a->reterr);
        if (st != ST_OK) {
            return st;
        }
        memcpy(m->fresh.data + at, old.data, old.size);
        at += old.size;
    }
    m->count = take;
    for (struct bytes left = buf_bytes(&m->fresh); left.size > 0;) {
        const struct bytes next = {
            left.data, left.size < PIECE_SIZE_MAX ? left.size : PIECE_SIZE_MAX};
        const struct piece p = {.id = apply_piece_id(a),
                                .size = (uint32_t)next.size,
                                .crc = crc32c(0, next)};
        memtable_add_piece(a->s->active, p.id, next);
        add_piece(m, &p);
        left = bytes_after(left, next.size);
    }
    buf_clear(&m->fresh);
    return ST_OK;
}

static void add_bytes(struct making *m, struct bytes more)
{
    buf_append(&m->fresh, more);
    m->crc = crc32c(m->crc, more);
    m->size += more.size;
}

/* Whole pieces, of which all together have that checksum. */
static enum status add_list(struct making *m, struct bytes list, uint64_t size,
                            uint32_t crc)
{
    struct reader r = reader_of(list);
    struct piece p;
    const enum status st = close_fresh(m);
    while (st == ST_OK && pieces_read(&r, &p)) {
        add_piece(m, &p);
    }
    m->crc = crc32c_join(m->crc, crc, size);
    m->size += size;
    return st;
}

/* The bytes [from, to) of a value: what is not a whole piece is copied. */
static enum status add_part(struct making *m, const struct version *v,
                            uint64_t from, uint64_t to)
{
    struct reader r = reader_of(v->value);
    struct piece p;
    uint64_t at = 0;
    enum status st = ST_OK;
    if (from == to) {
        return ST_OK;
    }
    if (!v->pieced) {
        add_bytes(m, (struct bytes){v->value.data + from, to - from});
        return ST_OK;
    }
    if (to - from == v->value_size) {
        return add_list(m, v->value, v->value_size, v->whole_crc);
    }
    while (st == ST_OK && at < to && pieces_read(&r, &p)) {
        const uint64_t end = at + p.size;
        struct bytes bytes;
        if (from <= at && end <= to) {
            st = close_fresh(m);
            add_piece(m, &p);
            m->crc = crc32c_join(m->crc, p.crc, p.size);
            m->size += p.size;
        } else if (from < end) {
            const uint64_t skip = from > at ? from - at : 0;
            const uint64_t stop = (end < to ? end : to) - at;
            st = piece_find(m->a->s, &p, &bytes, m->a->reterr);
            if (st == ST_OK) {
                add_bytes(m, (struct bytes){bytes.data + skip, stop - skip});
            }
        }
        at = end;
    }
    return st;
}

/* Edits here and there leave small pieces behind. */
static bool is_scattered(const struct making *m)
{
    return m->count > 64 + 4 * (m->size / PIECE_SIZE_MAX);
}

static enum status gather(struct making *m)
{
    const size_t count = m->count;
    m->count = 0;
    buf_clear(&m->fresh);
    for (size_t i = 0; i < count; i++) {
        struct bytes bytes;
        const enum status st =
            piece_find(m->a->s, &m->list[i], &bytes, m->a->reterr);
        if (st != ST_OK) {
            return st;
        }
        buf_append(&m->fresh, bytes);
    }
    return close_fresh(m);
}

static enum status add_parts(struct making *m, const struct kv_put *put,
                             const struct version *prev)
{
    const struct store_splice *splice = put->splice;
    struct staged staged;
    enum status st = ST_OK;
    if (splice->base == 0) {
        prev = NULL;
    }
    if (prev != NULL) {
        st = add_part(m, prev, 0, splice->head);
    }
    if (st == ST_OK && splice->staged != 0) {
        if (!staged_find(m->a->s, splice->member, splice->staged, &staged)) {
            return fault_set(m->a->reterr, ST_CORRUPT,
                             "an entry takes twice what was staged once");
        }
        st = add_list(m, staged.list, staged.size, staged.crc);
    }
    add_bytes(m, put->value);
    if (st == ST_OK && prev != NULL) {
        st = add_part(m, prev, prev->value_size - splice->tail,
                      prev->value_size);
    }
    return st == ST_OK ? close_fresh(m) : st;
}

enum status value_splice(struct apply *a, const struct kv_put *put,
                         const struct version *prev, struct version *ret)
{
    struct making m = {.a = a};
    struct buf list = {0};
    enum status st = add_parts(&m, put, prev);
    if (st == ST_OK && is_scattered(&m)) {
        st = gather(&m);
    }
    for (size_t i = 0; i < m.count; i++) {
        pieces_write(&list, &m.list[i]);
    }
    ret->pieced = true;
    ret->value = arena_copy(a->arena, buf_bytes(&list));
    ret->value_size = m.size;
    ret->whole_crc = m.crc;
    buf_fini(&list);
    buf_fini(&m.fresh);
    if (put->splice->staged != 0) {
        staged_remove(a->s, put->splice->member, put->splice->staged);
    }
    return st;
}
