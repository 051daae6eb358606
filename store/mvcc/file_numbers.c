#include "store/mvcc/file_numbers.h"

#include <stdlib.h>

#include "lib/base/hmap.h"
#include "lib/base/must.h"
#include "lib/kv/locks.h"
#include "store/lease.h"

/* An unnamed file has one lock record, and briefly more if its mount has lost a
 * lease. This limit bounds the work of a check, and is part of the data format.
 */
#define OWN_RECORDS_MAX 8

/* --- the set --- */

struct entry {
    /* The inode number is not stored, because node.hash determines it
     * uniquely. */
    struct hmap_node node;
    /* The count of keys with this inode number. The user root may give several
     * keys the same number. */
    uint64_t keys;
};

struct file_numbers {
    struct hmap entries;
};

static bool is_chosen(uint64_t number)
{
    return number / KV_CHOSEN_NUMBER_MIN == 1;
}

/* hash_u64() is a permutation, so equal hashes mean equal numbers. The set's
 * address is mixed in so that users cannot choose numbers that collide in one
 * bucket; it affects no result. */
static uint64_t hash_of(const struct file_numbers *set, uint64_t number)
{
    return hash_u64(number ^ hash_u64((uintptr_t)set));
}

static struct entry *find(const struct file_numbers *set, uint64_t number)
{
    struct hmap_node *at = hmap_first(&set->entries, hash_of(set, number));
    return at == NULL ? NULL : container_of(at, struct entry, node);
}

static void add(struct file_numbers *set, uint64_t number)
{
    if (!is_chosen(number)) {
        return;
    }
    struct entry *e = find(set, number);
    if (e == NULL) {
        e = xcalloc(1, sizeof *e);
        hmap_insert(&set->entries, &e->node, hash_of(set, number));
    }
    e->keys++;
}

static void drop(struct file_numbers *set, uint64_t number)
{
    struct entry *e = find(set, number);
    if (e != NULL && --e->keys == 0) {
        hmap_remove(&set->entries, &e->node);
        free(e);
    }
}

void file_numbers_free(struct file_numbers *set)
{
    if (set == NULL) {
        return;
    }
    struct hmap_node *at;
    while ((at = hmap_any(&set->entries)) != NULL) {
        hmap_remove(&set->entries, at);
        free(container_of(at, struct entry, node));
    }
    hmap_fini(&set->entries);
    free(set);
}

void file_numbers_change(struct store *s, const struct version *from,
                         const struct version *to)
{
    if (s->file_numbers != NULL && to != NULL) {
        add(s->file_numbers, kv_recorded_number(to->attrs, NULL));
    }
    if (s->file_numbers != NULL && from != NULL) {
        drop(s->file_numbers, kv_recorded_number(from->attrs, NULL));
    }
}

/* Builds the set from all live keys. It reads at the next revision, to include
 * the changes made so far by a command that is being applied in steps
 * (steps.h). */
enum status file_numbers_load(struct store *s, struct fault *reterr)
{
    struct file_numbers *set = xcalloc(1, sizeof *set);
    struct arena keys = {0};
    struct merge m = {0};
    bool found = true;
    enum status st =
        merge_open(&m, s, s->state.numbers.revision + 1, &keys, reterr);
    st = st == ST_OK ? merge_seek(&m, BYTES_NONE, reterr) : st;
    while (st == ST_OK && found) {
        struct bytes key;
        struct version v;
        st = merge_next(&m, &found, &key, &v, reterr);
        if (st == ST_OK && found) {
            add(set, kv_recorded_number(v.attrs, NULL));
        }
    }
    merge_close(&m);
    arena_fini(&keys);
    if (st == ST_OK) {
        s->file_numbers = set;
    } else {
        file_numbers_free(set);
    }
    return st;
}

/* --- transactions --- */

/* An inode number that a put of the transaction gives to its key. */
struct claim {
    const struct claim *next;
    uint64_t number;
    struct bytes key;
};

struct filter {
    const struct store *store;
    struct arena *arena;
    struct bytes user;
    const struct claim *claims;
    struct fault *reterr;
};

/* Sets *ret if the inode number has a lock record that may be another user's.
 * Even a removed or unnamed file can be locked, through an open descriptor. */
static enum status is_locked_by_others(const struct store *s, struct bytes user,
                                       uint64_t number, bool *ret,
                                       struct fault *reterr)
{
    uint8_t key[KV_LOCK_FILE_SIZE], end[KV_LOCK_FILE_SIZE];
    memcpy(key, KV_LOCKS_PREFIX.data, KV_LOCKS_PREFIX.size);
    key[KV_LOCK_FILE_SIZE - 1] = '/';
    for (size_t i = KV_LOCK_FILE_SIZE - 1; i > KV_LOCKS_PREFIX.size; i--) {
        key[i - 1] = (uint8_t) "0123456789abcdef"[number & 15];
        number >>= 4;
    }
    const struct kv_range_spec spec = {
        .keys = kv_lock_file_keys((struct bytes){key, sizeof key}, end),
        .limit = OWN_RECORDS_MAX + 1,
        .keys_only = true,
        .count_bounded = true};
    struct kv_range_result r = {.count = 0};
    scoped_arena scratch = {0};
    const struct lease_owner owner = lease_owner_of(user);
    enum status st = range_run(s, &spec, s->state.numbers.revision, &scratch,
                               false, &r, reterr);
    *ret = r.items_count > OWN_RECORDS_MAX;
    for (size_t i = 0; i < r.items_count && st == ST_OK && !*ret; i++) {
        struct lease_row row = {.live = false};
        st = lease_find(s, r.items[i].lease, &row, reterr);
        *ret = !row.live || !lease_owner_is(&row.owner, &owner);
    }
    return st;
}

enum status file_numbers_check_unused(const struct store *s, struct bytes user,
                                      uint64_t number)
{
    if (!is_chosen(number) ||
        (s->file_numbers != NULL && find(s->file_numbers, number) != NULL)) {
        return ST_DENIED;
    }
    bool locked = false;
    const enum status st = is_locked_by_others(s, user, number, &locked, NULL);
    return st == ST_OK && locked ? ST_DENIED : st;
}

static enum status may_claim(struct filter *f, struct bytes key,
                             uint64_t number, bool *ret)
{
    const struct store *s = f->store;
    struct version v;
    bool found = false;
    enum status st =
        find_live(s, key, s->state.numbers.revision, &found, &v, f->reterr);
    *ret = found && kv_lock_file_number(v.ino, v.attrs) == number;
    if (st != ST_OK || *ret || !is_chosen(number) ||
        find(s->file_numbers, number) != NULL) {
        return st;
    }
    for (const struct claim *c = f->claims; c != NULL; c = c->next) {
        if (c->number == number) {
            /* Two puts may use the number only for the same key, as the two
             * branches of a transaction do. */
            *ret = bytes_equal(c->key, key);
            return ST_OK;
        }
    }
    bool locked = false;
    st = is_locked_by_others(s, f->user, number, &locked, f->reterr);
    if (st == ST_OK && !locked) {
        struct claim *c = arena_get(f->arena, sizeof *c);
        *c = (struct claim){.next = f->claims, .number = number, .key = key};
        f->claims = c;
        *ret = true;
    }
    return st;
}

static enum status filter_put(struct filter *f, struct kv_put *put)
{
    struct bytes rest = BYTES_NONE;
    const uint64_t number =
        put->set_attrs ? kv_recorded_number(put->attrs, &rest) : 0;
    bool keeps = true;
    const enum status st =
        number != 0 ? may_claim(f, put->key, number, &keeps) : ST_OK;
    if (st == ST_OK && !keeps) {
        /* Set the inode number, the first attribute field, to 0, which means
         * none. Removing the field instead would let a duplicate that follows
         * it take effect. */
        static const uint8_t none[] = {1, 1, 1, 0};
        uint8_t *attrs = arena_get(f->arena, sizeof none + rest.size);
        memcpy(attrs, none, sizeof none);
        memcpy(attrs + sizeof none, rest.data, rest.size);
        put->attrs = (struct bytes){attrs, sizeof none + rest.size};
    }
    return st;
}

static enum status filter_txn(struct filter *f, const struct kv_txn_spec **txn);

static enum status filter_ops(struct filter *f, const struct kv_op **ops,
                              size_t count)
{
    struct kv_op *copy = arena_get(f->arena, count * sizeof *copy);
    enum status st = ST_OK;
    for (size_t i = 0; i < count && st == ST_OK; i++) {
        copy[i] = (*ops)[i];
        if (copy[i].type == KV_OP_PUT) {
            st = filter_put(f, &copy[i].put);
        } else if (copy[i].type == KV_OP_TXN) {
            st = filter_txn(f, &copy[i].txn);
        }
    }
    *ops = copy;
    return st;
}

static enum status filter_txn(struct filter *f, const struct kv_txn_spec **txn)
{
    struct kv_txn_spec *copy = arena_get(f->arena, sizeof *copy);
    *copy = **txn;
    *txn = copy;
    const enum status st = filter_ops(f, &copy->success, copy->success_count);
    return st == ST_OK ? filter_ops(f, &copy->failure, copy->failure_count)
                       : st;
}

enum status file_numbers_filter(struct store *s, struct bytes user,
                                struct arena *arena,
                                const struct kv_txn_spec **txn,
                                struct fault *reterr)
{
    struct filter f = {
        .store = s, .arena = arena, .user = user, .reterr = reterr};
    const enum status st =
        s->file_numbers == NULL ? file_numbers_load(s, reterr) : ST_OK;
    return st == ST_OK ? filter_txn(&f, txn) : st;
}
