#include "store/backend/bins.h"

#include "lib/base/hash/crc32c.h"
#include "lib/base/must.h"
#include "store/backend/page_guard.h"
#include "store/backend/page_walk.h"

#define KEY_MARK 'v' /* sorts after the state row */

struct tree bins_of(const struct lmdb_env *e, MDB_txn *txn)
{
    return (struct tree){
        .txn = txn, .dbi = e->meta, .id = TREE_META, .damage = e->damage};
}

MDB_val bin_key(uint8_t to[BIN_KEY_SIZE], uint64_t number, enum bin_part part)
{
    to[0] = KEY_MARK;
    put_u64_be(to + 1, number);
    to[BIN_KEY_SIZE - 1] = (uint8_t)part;
    return (MDB_val){.mv_size = BIN_KEY_SIZE, .mv_data = to};
}

static struct bytes bytes_in(MDB_val v)
{
    return (struct bytes){v.mv_data, v.mv_size};
}

static bool is_part(struct bytes key, enum bin_part part)
{
    return key.size == BIN_KEY_SIZE && key.data[0] == KEY_MARK &&
           key.data[BIN_KEY_SIZE - 1] == part;
}

static bool is_list(struct bytes key, struct bytes data)
{
    return is_part(key, BIN_LIST) &&
           data.size % BIN_ENTRY_SIZE == BIN_LIST_HEAD;
}

uint32_t bin_list_crc(uint64_t number, struct bytes entries)
{
    uint8_t key[BIN_KEY_SIZE];
    (void)bin_key(key, number, BIN_LIST);
    return crc32c(crc32c(0, (struct bytes){key, sizeof key}), entries);
}

enum status bin_corrupt(const struct tree *bins, struct fault *reterr)
{
    return damage_report(bins->damage, "a page of values", reterr);
}

struct lookup {
    const struct tree *bins;
    uint64_t number;
    enum bin_side side;
    enum bins_access access;
    MDB_cursor *cursor;
    struct bin found;
    struct bin_entry entry; /* if its place is not 0: the one to find */
    bool has_entry;
};

/* Moves to the list of the wanted bin. */
static int seek_list(const struct lookup *l, MDB_val *key, MDB_val *ret)
{
    int rc = mdb_cursor_get(l->cursor, key, ret, MDB_SET_RANGE);
    if (l->side == BIN_FROM || (rc != MDB_SUCCESS && rc != MDB_NOTFOUND)) {
        return rc;
    }
    /* Back over two rows. Before the first bin there is only the state row. */
    rc = mdb_cursor_get(l->cursor, key, ret,
                        rc == MDB_SUCCESS ? MDB_PREV : MDB_LAST);
    return rc == MDB_SUCCESS ? mdb_cursor_get(l->cursor, key, ret, MDB_PREV)
                             : rc;
}

static void find_entry(struct lookup *l)
{
    const struct bin *b = &l->found;
    for (size_t at = 0; l->entry.place != 0 && at < b->entries.size;
         at += BIN_ENTRY_SIZE) {
        if (bin_entry_at(b, at).place == l->entry.place) {
            l->entry = bin_entry_at(b, at);
            l->has_entry = true;
            return;
        }
    }
}

/* Finds the first bin from this number on, straight in the mapped pages. */
static bool glance_bin(const struct tree *t, uint64_t number, struct bin *ret)
{
    struct file_map map = *t->map;
    map.memory = NULL; /* the caller has probed the pages, or may wait */
    struct glance g;
    struct bytes key, list, bytes;
    uint8_t name[BIN_KEY_SIZE];
    const struct bytes from = bytes_in(bin_key(name, number, BIN_LIST));
    const bool is_found = glance_find(&g, &map, t->root, from) &&
                          glance_take(&g, &key, &list) && is_list(key, list) &&
                          glance_take(&g, &key, &bytes) &&
                          is_part(key, BIN_BYTES);
    if (is_found) {
        *ret = (struct bin){number, bytes_after(list, BIN_LIST_HEAD), bytes};
    }
    return is_found;
}

/* Looks for the entry without a cursor of LMDB, which would take most of the
 * time for a small value. Returns false if that is not possible or the entry is
 * not found, so that LMDB has the last word. */
static bool find_in_map(struct lookup *l)
{
    const struct tree *t = l->bins;
    if (t->cache == NULL || l->access == BINS_VERIFY) {
        return false;
    }
    struct bin *slot = &t->cache->slots[l->number % count_of(t->cache->slots)];
    if (slot->number == l->number || glance_bin(t, l->number, slot)) {
        l->found = *slot;
        find_entry(l);
    }
    return l->has_entry;
}

static int read_bin(struct lookup *l)
{
    uint8_t name[BIN_KEY_SIZE];
    MDB_val key = bin_key(name, l->number, BIN_LIST), list, bytes;
    const int rc = seek_list(l, &key, &list);
    if (rc != MDB_SUCCESS) {
        return rc == MDB_NOTFOUND ? MDB_SUCCESS : rc;
    }
    if (!is_list(bytes_in(key), bytes_in(list))) {
        return MDB_CORRUPTED;
    }
    struct bin *b = &l->found;
    b->number = get_u64_be((const uint8_t *)key.mv_data + 1);
    b->entries = bytes_after(bytes_in(list), BIN_LIST_HEAD);
    if (mdb_cursor_get(l->cursor, &key, &bytes, MDB_NEXT) != MDB_SUCCESS ||
        !is_part(bytes_in(key), BIN_BYTES) ||
        (l->access == BINS_VERIFY &&
         get_u32(list.mv_data) != bin_list_crc(b->number, b->entries))) {
        return MDB_CORRUPTED;
    }
    b->bytes = bytes_in(bytes);
    find_entry(l);
    return MDB_SUCCESS;
}

static bool is_resident(const struct tree *t, uint64_t number)
{
    if (t->map == NULL || t->map->memory == NULL) {
        return true;
    }
    struct glance g;
    uint8_t name[BIN_KEY_SIZE];
    const struct bytes key = bytes_in(bin_key(name, number, BIN_LIST));
    /* The bin's two rows may lie in the next leaf. */
    return glance_find(&g, t->map, t->root, key) &&
           glance_move(&g, g.depth, true) && glance_move(&g, g.depth, true);
}

static enum status run_lookup(void *arg, struct fault *reterr)
{
    struct lookup *l = arg;
    const struct tree *t = l->bins;
    if (l->access == BINS_PROBE && !is_resident(t, l->number)) {
        return ST_BUSY;
    }
    if (find_in_map(l)) {
        return ST_OK;
    }
    int rc = mdb_cursor_open(t->txn, t->dbi, &l->cursor);
    rc = rc == MDB_SUCCESS ? read_bin(l) : rc;
    if (rc == MDB_CORRUPTED) {
        return bin_corrupt(t, reterr);
    }
    return rc == MDB_SUCCESS
               ? ST_OK
               : tree_fault(t, reterr, rc, "cannot read the store");
}

static enum status look_up(struct lookup *l, struct fault *reterr)
{
    const enum status st =
        page_guard_read(l->bins->damage, "a page", run_lookup, l, reterr);
    mdb_cursor_close(l->cursor);
    return st;
}

enum status bin_seek(const struct tree *bins, uint64_t number,
                     enum bin_side side, struct bin *ret, struct fault *reterr)
{
    struct lookup l = {
        .bins = bins, .number = number, .side = side, .access = BINS_VERIFY};
    const enum status st = look_up(&l, reterr);
    *ret = st == ST_OK ? l.found : (struct bin){.number = 0};
    return st;
}

enum status bins_find(const struct tree *bins, uint64_t place,
                      enum bins_access access, struct bytes *value,
                      struct fault *reterr)
{
    struct lookup l = {.bins = bins,
                       .number = place / BIN_SLOTS,
                       .side = BIN_FROM,
                       .access = access,
                       .entry.place = place};
    const enum status st = look_up(&l, reterr);
    if (st != ST_OK) {
        return st;
    }
    if (!l.has_entry || l.entry.offset + value->size > l.found.bytes.size) {
        return bin_corrupt(bins, reterr);
    }
    value->data = l.found.bytes.data + l.entry.offset;
    return ST_OK;
}

enum status row_take_value(const struct tree *bins, struct row *row,
                           enum bins_access access, struct fault *reterr)
{
    if (row->place != 0) {
        const enum status st =
            bins_find(bins, row->place, access, &row->value, reterr);
        if (st != ST_OK) {
            return st;
        }
        row->place = 0;
    }
    return row_check_value(row, reterr);
}
