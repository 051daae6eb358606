/* Finding rows of the lease table in memtables and view. */

#include "lib/base/codec.h"
#include "lib/base/must.h"
#include "store/backend/record.h"
#include "store/lease.h"
#include "store/mvcc/steps.h"

void lease_name_write(uint8_t *to, int64_t id)
{
    put_u64_be(to, (uint64_t)id);
}

enum status lease_find(const struct store *s, int64_t id, struct lease_row *ret,
                       struct fault *reterr)
{
    uint8_t bytes[LEASE_NAME_SIZE];
    lease_name_write(bytes, id);
    return lease_row_find(s, (struct bytes){bytes, sizeof bytes}, ret, reterr);
}

enum status lease_row_find(const struct store *s, struct bytes name,
                           struct lease_row *ret, struct fault *reterr)
{
    const int64_t revision = s->state.numbers.revision;
    const struct lease_row *l = memtable_find_lease(s->active, name, revision);
    if (l == NULL && s->frozen != NULL) {
        l = memtable_find_lease(s->frozen, name, revision);
    }
    if (l != NULL) {
        *ret = *l;
        return ST_OK;
    }
    const struct tree *t = &s->view.trees[TREE_LEASES];
    struct row row;
    bool found;
    const enum status st = tree_get(t, name, &found, &row, reterr);
    *ret = (struct lease_row){0};
    if (st == ST_OK && found && !record_read_lease(row.head, ret)) {
        return tree_corrupt(t, name, "a lease cannot be read", reterr);
    }
    return st;
}

enum status lease_scan_open(struct lease_scan *scan, const struct store *s,
                            struct bytes from, struct fault *reterr)
{
    *scan =
        (struct lease_scan){.store = s, .revision = s->state.numbers.revision};
    const enum status st =
        tree_cursor_open(&scan->cursor, &s->view.trees[TREE_LEASES], reterr);
    return st == ST_OK ? lease_scan_seek(scan, from, reterr) : st;
}

void lease_scan_close(struct lease_scan *scan)
{
    tree_cursor_close(&scan->cursor);
}

enum status lease_scan_seek(struct lease_scan *scan, struct bytes from,
                            struct fault *reterr)
{
    const struct store *s = scan->store;
    uint8_t first[LEASE_NAME_SIZE];
    lease_name_write(first, 1); /* before it are pieces (chunks.h) */
    if (bytes_compare(from, LINK_ROWS) < 0) {
        from = (struct bytes){first, sizeof first};
    }
    scan->active = memtable_leases_from(s->active, from);
    scan->frozen =
        s->frozen == NULL ? NULL : memtable_leases_from(s->frozen, from);
    return tree_cursor_seek(&scan->cursor, from, reterr);
}

/* The least name that any source stands on. */
static bool least_name(const struct lease_scan *scan, struct bytes *ret)
{
    bool any = false;
    struct bytes least = BYTES_NONE;
    if (scan->active != NULL) {
        least = scan->active->key;
        any = true;
    }
    if (scan->frozen != NULL &&
        (!any || bytes_compare(scan->frozen->key, least) < 0)) {
        least = scan->frozen->key;
        any = true;
    }
    if (!scan->cursor.at_end &&
        (!any || bytes_compare(scan->cursor.row.key, least) < 0)) {
        least = scan->cursor.row.key;
        any = true;
    }
    *ret = least;
    return any;
}

static bool take_memory(const struct mem_lease **at, struct bytes name,
                        int64_t revision, struct lease_row *ret)
{
    const struct mem_lease *l = *at;
    if (l == NULL || !bytes_equal(l->key, name)) {
        return false;
    }
    *at = mem_lease_next(l);
    const struct lease_row *row = mem_lease_at(l, revision);
    if (row != NULL) {
        *ret = *row;
    }
    return row != NULL;
}

/* Asks all sources that stand on the name, newest first, and moves them. */
static enum status take(struct lease_scan *scan, struct bytes name,
                        struct lease_row *ret, struct fault *reterr)
{
    const int64_t revision = scan->revision;
    struct lease_row older;
    *ret = (struct lease_row){.live = false};
    bool known = take_memory(&scan->active, name, revision, ret);
    if (take_memory(&scan->frozen, name, revision, known ? &older : ret)) {
        known = true;
    }
    if (scan->cursor.at_end || !bytes_equal(scan->cursor.row.key, name)) {
        return ST_OK;
    }
    if (!known && !record_read_lease(scan->cursor.row.head, ret)) {
        return tree_corrupt(scan->cursor.tree, name, "a lease cannot be read",
                            reterr);
    }
    return tree_cursor_next(&scan->cursor, reterr);
}

bool lease_scan_peek(const struct lease_scan *scan, struct bytes *ret)
{
    return least_name(scan, ret) && bytes_starts_with(*ret, scan->prefix);
}

enum status lease_scan_next(struct lease_scan *scan, bool *ret_found,
                            struct bytes *ret_name, struct lease_row *ret,
                            struct fault *reterr)
{
    struct bytes name;
    *ret_found = false;
    while (lease_scan_peek(scan, &name)) {
        enum status st = take(scan, name, ret, reterr);
        if (st == ST_OK) {
            st = steps_pass(scan->store, 1);
        }
        if (st != ST_OK) {
            return st;
        }
        if (ret->live) {
            *ret_found = true;
            *ret_name = name;
            return ST_OK;
        }
    }
    return ST_OK;
}
