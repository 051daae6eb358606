#include "store/backend/bins_write.h"

#include <stdlib.h>

#include "lib/base/array.h"
#include "store/backend/page_guard.h"
#include "store/backend/record.h"
#include "store/backend/write_pacing.h"
#include "store/large/chunks.h"

#define ROOM_MAX 4080u /* a page of 4 KiB without LMDB's header */

struct new_bin {
    uint64_t number;
    struct bytes values[BIN_SLOTS];
    size_t size;
    uint32_t count;
    uint32_t next; /* with as much room; as in by_room */
};

/* The new bins that have room left. */
struct shelf {
    uint32_t by_room[ROOM_MAX]; /* 1 + the index of a bin with so much room */
    uint64_t has_room[ROOM_MAX / 64 + 1]; /* a bit for each nonzero entry */
};

/* What a value in a bin adds to the store's usage. Its place in the row is
 * counted already, so the value costs no more than it would there. */
static uint64_t bin_charge(const struct row *row)
{
    const size_t size = row->value.size;
    return size > sizeof row->place ? size - sizeof row->place : 1;
}

void packer_begin(struct packer *p, const struct lmdb_env *e, MDB_txn *txn,
                  struct bin_totals *totals)
{
    *p = (struct packer){.bins = bins_of(e, txn), .totals = totals};
}

void packer_fini(struct packer *p)
{
    free(p->list);
    free(p->shelves);
    free(p->drops);
    arena_fini(&p->copies);
    *p = (struct packer){.count = 0};
}

/* Takes the fullest bin that has room for the value, or a new one. */
static struct new_bin *take_bin(struct packer *p, struct shelf *s, size_t size)
{
    for (size_t room = size; room < ROOM_MAX; room = (room | 63) + 1) {
        const uint64_t bits = s->has_room[room / 64] >> room % 64;
        if (bits != 0) {
            room += (size_t)__builtin_ctzll(bits);
            struct new_bin *b = &p->list[s->by_room[room] - 1];
            s->by_room[room] = b->next;
            s->has_room[room / 64] ^= (uint64_t)(b->next == 0) << room % 64;
            return b;
        }
    }
    array_grow(p->list, p->count, p->capacity);
    p->list[p->count] = (struct new_bin){.number = ++p->totals->last_number};
    return &p->list[p->count++];
}

/* Lists of chunks and authors stay in their rows. */
static bool belongs_in_bin(const struct packer *p, int tree,
                           const struct row *row)
{
    enum piece_row kind;
    uint64_t id;
    if (!bins_take(p->totals, row->value.size)) {
        return false;
    }
    return tree == TREE_CURRENT || tree == TREE_HISTORY
               ? !record_is_pieced(row->head)
               : tree == TREE_LEASES && piece_key_read(row->key, &kind, &id);
}

void packer_add_copy(struct packer *p, int tree, struct row *row)
{
    if (belongs_in_bin(p, tree, row)) {
        row->value = arena_copy(&p->copies, row->value);
        packer_add(p, tree, row);
    }
}

void packer_add(struct packer *p, int tree, struct row *row)
{
    if (!belongs_in_bin(p, tree, row)) {
        return;
    }
    if (p->shelves == NULL) {
        p->shelves = xcalloc(TREES_COUNT, sizeof *p->shelves);
    }
    struct shelf *s = &p->shelves[tree];
    struct new_bin *b = take_bin(p, s, row->value.size);
    row->place = b->number * BIN_SLOTS + b->count;
    b->values[b->count++] = row->value;
    b->size += row->value.size;
    p->totals->bytes[tree] += bin_charge(row);
    if (b->count < BIN_SLOTS && b->size < ROOM_MAX) {
        const size_t room = ROOM_MAX - b->size;
        b->next = s->by_room[room];
        s->by_room[room] = (uint32_t)(b - p->list) + 1;
        s->has_room[room / 64] |= UINT64_C(1) << room % 64;
    }
}

static void write_entry(struct buf *to, uint64_t place, size_t offset,
                        size_t size)
{
    write_u64(to, place);
    write_u16(to, (uint16_t)offset);
    write_u16(to, size < UINT16_MAX ? (uint16_t)size : UINT16_MAX);
}

/* Returns where the caller must write the row's bytes. */
static enum status reserve(const struct tree *t, uint64_t number,
                           enum bin_part part, size_t size, unsigned flags,
                           uint8_t **ret, struct fault *reterr)
{
    uint8_t name[BIN_KEY_SIZE];
    MDB_val key = bin_key(name, number, part), data = {.mv_size = size};
    page_guard_begin_write(t->txn);
    const int rc = mdb_put(t->txn, t->dbi, &key, &data, MDB_RESERVE | flags);
    page_guard_end_write();
    *ret = data.mv_data;
    pace_rest();
    /* MDB_KEYEXIST: a row has a number that was never given out. */
    return rc == MDB_SUCCESS ? ST_OK
           : rc == MDB_KEYEXIST
               ? bin_corrupt(t, reterr)
               : tree_fault(t, reterr, rc, "cannot write to the store");
}

static enum status put_list(const struct tree *t, uint64_t number,
                            struct bytes entries, unsigned flags,
                            struct fault *reterr)
{
    uint8_t *to;
    const enum status st = reserve(
        t, number, BIN_LIST, BIN_LIST_HEAD + entries.size, flags, &to, reterr);
    if (st == ST_OK) {
        put_u32(to, bin_list_crc(number, entries));
        memcpy(to + BIN_LIST_HEAD, entries.data, entries.size);
    }
    return st;
}

static enum status delete_bin(const struct tree *t, uint64_t number,
                              struct fault *reterr)
{
    int rc = MDB_SUCCESS;
    for (int part = BIN_LIST; part <= BIN_BYTES && rc == MDB_SUCCESS; part++) {
        uint8_t name[BIN_KEY_SIZE];
        MDB_val key = bin_key(name, number, (enum bin_part)part);
        page_guard_begin_write(t->txn);
        rc = mdb_del(t->txn, t->dbi, &key, NULL);
        page_guard_end_write();
    }
    return rc == MDB_SUCCESS ? ST_OK
           : rc == MDB_NOTFOUND
               ? bin_corrupt(t, reterr)
               : tree_fault(t, reterr, rc, "cannot delete from the store");
}

/* A bin is padded to a page, because LMDB would put a short row into a leaf,
 * which must then be rewritten whenever a neighbour's list changes. */
static enum status put_bin(const struct tree *t, const struct new_bin *b,
                           struct fault *reterr)
{
    scoped_buf entries = {0};
    for (size_t i = 0, offset = 0; i < b->count;
         offset += b->values[i++].size) {
        write_entry(&entries, b->number * BIN_SLOTS + i, offset,
                    b->values[i].size);
    }
    const size_t size = b->size < ROOM_MAX ? ROOM_MAX : b->size;
    uint8_t *to;
    enum status st =
        put_list(t, b->number, buf_bytes(&entries), MDB_APPEND, reterr);
    if (st == ST_OK) {
        st = reserve(t, b->number, BIN_BYTES, size, MDB_APPEND, &to, reterr);
    }
    if (st == ST_OK) {
        for (uint32_t i = 0; i < b->count; i++) {
            memcpy(to, b->values[i].data, b->values[i].size);
            to += b->values[i].size;
        }
        memset(to, 0, size - b->size);
    }
    return st;
}

/* Moves the live values of two neighbours into the later one. The values are
 * not verified: their rows keep their checksums. */
static enum status merge(const struct tree *t, const struct bin pair[2],
                         struct fault *reterr)
{
    scoped_buf entries = {0};
    uint8_t page[ROOM_MAX] = {0}, *to;
    size_t used = 0;
    for (const struct bin *b = pair; b < pair + 2; b++) {
        for (size_t at = 0; at < b->entries.size; at += BIN_ENTRY_SIZE) {
            const struct bin_entry e = bin_entry_at(b, at);
            if (e.offset + e.size > b->bytes.size) {
                return bin_corrupt(t, reterr);
            }
            const struct row value = {
                .value = {b->bytes.data + e.offset, e.size},
                .damage = t->damage};
            row_copy_value(page + used, &value);
            write_entry(&entries, e.place, used, e.size);
            used += e.size;
        }
    }
    enum status st = delete_bin(t, pair[0].number, reterr);
    if (st == ST_OK) {
        st = put_list(t, pair[1].number, buf_bytes(&entries), 0, reterr);
    }
    if (st == ST_OK) {
        st = reserve(t, pair[1].number, BIN_BYTES, ROOM_MAX, 0, &to, reterr);
    }
    if (st == ST_OK) {
        memcpy(to, page, ROOM_MAX);
    }
    return st;
}

static size_t live_bytes(const struct bin *b)
{
    size_t sum = 0;
    for (size_t at = 0; at < b->entries.size; at += BIN_ENTRY_SIZE) {
        sum += bin_entry_at(b, at).size;
    }
    return sum;
}

static bool fit_together(const struct bin pair[2])
{
    return pair[0].number != 0 && pair[1].number != 0 &&
           live_bytes(&pair[0]) + live_bytes(&pair[1]) <= ROOM_MAX;
}

/* Restores store-S50 around a bin that is new, has shrunk or is gone. */
static enum status settle(const struct tree *t, uint64_t number,
                          struct fault *reterr)
{
    for (;;) {
        struct bin three[3] = {{0}};
        enum status st = bin_seek(t, number, BIN_BEFORE, &three[0], reterr);
        if (st == ST_OK) {
            st = bin_seek(t, number, BIN_FROM, &three[1], reterr);
        }
        const bool takes_earlier = fit_together(three);
        if (st == ST_OK && !takes_earlier && three[1].number != 0) {
            st = bin_seek(t, three[1].number + 1, BIN_FROM, &three[2], reterr);
        }
        const struct bin *pair = takes_earlier ? three : three + 1;
        if (st != ST_OK || !fit_together(pair) ||
            (st = merge(t, pair, reterr)) != ST_OK) {
            return st;
        }
    }
}

enum status packer_write(struct packer *p, struct fault *reterr)
{
    enum status st = ST_OK;
    for (size_t i = 0; i < p->count && st == ST_OK; i++) {
        st = put_bin(&p->bins, &p->list[i], reterr);
    }
    for (size_t i = 0; i < p->count && st == ST_OK; i++) {
        /* Of two neighbours that fit together, one is at most half full. */
        if (i == 0 || p->list[i].size <= ROOM_MAX / 2) {
            st = settle(&p->bins, p->list[i].number, reterr);
        }
    }
    p->count = 0;
    free(p->shelves);
    p->shelves = NULL;
    return st;
}

void packer_retire(struct packer *p, const struct row *row)
{
    if (row->place != 0) {
        p->totals->bytes[TREE_CURRENT] -= bin_charge(row);
        p->totals->bytes[TREE_HISTORY] += bin_charge(row);
    }
}

void packer_drop(struct packer *p, int tree, const struct row *row)
{
    if (row->place != 0) {
        array_grow(p->drops, p->drops_count, p->drops_capacity);
        p->drops[p->drops_count++] = row->place;
        p->totals->bytes[tree] -= bin_charge(row);
    }
}

static int by_place(const void *a, const void *b)
{
    const uint64_t *x = a, *y = b;
    return (*x > *y) - (*x < *y);
}

/* Takes the drops from *next on out of the list of the first one's bin. */
static enum status drop_from_bin(const struct packer *p, size_t *next,
                                 uint64_t *ret_number, struct fault *reterr)
{
    const struct tree *t = &p->bins;
    const size_t first = *next;
    struct bin b;
    scoped_buf kept = {0};
    const enum status st =
        bin_seek(t, p->drops[first] / BIN_SLOTS, BIN_FROM, &b, reterr);
    for (size_t at = 0; st == ST_OK && at < b.entries.size;
         at += BIN_ENTRY_SIZE) {
        const struct bytes entry = {b.entries.data + at, BIN_ENTRY_SIZE};
        if (*next < p->drops_count && p->drops[*next] == get_u64(entry.data)) {
            ++*next;
        } else {
            buf_append(&kept, entry);
        }
    }
    *ret_number = b.number;
    if (st != ST_OK) {
        return st;
    }
    if (*next == first) {
        return bin_corrupt(t, reterr);
    }
    return kept.size == 0 ? delete_bin(t, b.number, reterr)
                          : put_list(t, b.number, buf_bytes(&kept), 0, reterr);
}

/* There are bins exactly while rows have values in them. */
static enum status check_totals(const struct packer *p, struct fault *reterr)
{
    MDB_stat stat;
    const int rc = mdb_stat(p->bins.txn, p->bins.dbi, &stat);
    if (rc != MDB_SUCCESS) {
        return tree_fault(&p->bins, reterr, rc, "cannot read the store");
    }
    const bool has_bins = stat.ms_entries > 1; /* beside the state row */
    return has_bins == (bin_totals_sum(p->totals) > 0)
               ? ST_OK
               : bin_corrupt(&p->bins, reterr);
}

enum status packer_end(struct packer *p, struct fault *reterr)
{
    enum status st = ST_OK;
    size_t count = 0;
    uint64_t *numbers = xcalloc(p->drops_count + 1, sizeof *numbers);
    if (p->drops_count > 0) {
        qsort(p->drops, p->drops_count, sizeof *p->drops, by_place);
    }
    for (size_t next = 0; next < p->drops_count && st == ST_OK;) {
        st = drop_from_bin(p, &next, &numbers[count++], reterr);
    }
    for (size_t i = 0; i < count && st == ST_OK; i++) {
        st = settle(&p->bins, numbers[i], reterr);
    }
    free(numbers);
    return st == ST_OK ? check_totals(p, reterr) : st;
}
