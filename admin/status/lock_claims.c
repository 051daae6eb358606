#include "admin/status/lock_claims.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "fs/lock/record.h"

#define VALUE_MAX 80

/* Returns a claim that has copies of this key and of the item's author. */
static struct lock_claim claim_on(struct lock_claims *l, struct bytes key,
                                  const struct kv_item *item)
{
    key = arena_copy(&l->arena, key);
    return (struct lock_claim){.name = key,
                               .key = key,
                               .author = arena_copy(&l->arena, item->author),
                               .lease = item->lease};
}

static void add(struct lock_claims *l, struct lock_claim c)
{
    l->all = arena_grow(&l->arena, l->all, l->count, &l->capacity, sizeof c);
    l->all[l->count++] = c;
    l->size += sizeof c + c.key.size + c.value.size + c.author.size;
}

static void add_record(struct lock_claims *l, const struct kv_item *item)
{
    struct fs_lock_record record = {0};
    int64_t lease;
    fs_lock_record_read(item->value, &record);
    struct lock_claim c = claim_on(l, record.name, item);
    (void)kv_lock_key_read(item->key, &c.file, &lease);
    for (size_t k = 0; k < record.held.count + record.waits.count; k++) {
        const bool is_held = k < record.held.count;
        const struct fs_lock *lock =
            is_held ? &record.held.locks[k]
                    : &record.waits.locks[k - record.held.count];
        /* A new waiter has no arrival in its first record. */
        const int64_t arrival =
            lock->arrival > 0 ? (int64_t)lock->arrival : item->mod_revision;
        c.kind = fs_lock_kind_name(lock->kind);
        c.is_held = is_held;
        c.is_shared = !lock->exclusive;
        c.order = is_held ? 0 : arrival;
        c.pid = lock->pid;
        add(l, c);
    }
    fs_lock_table_fini(&record.held);
    fs_lock_table_fini(&record.waits);
}

/* Returns the size of "/LEASE" at the key's end, or 0. */
static size_t suffix_size(struct bytes key, int64_t lease)
{
    char end[24];
    const size_t size = (size_t)snprintf(end, sizeof end, "/%" PRIx64, lease);
    const bool is_entry =
        !kv_is_lock(key) && key.size >= size &&
        bytes_equal(bytes_after(key, key.size - size), bytes_of(end));
    return is_entry ? size : 0;
}

bool lock_claims_is_entry(struct bytes key, int64_t lease)
{
    return suffix_size(key, lease) > 0;
}

void lock_claims_add(struct lock_claims *l, const struct kv_item *item)
{
    const size_t suffix = suffix_size(item->key, item->lease);
    const struct bytes value = item->value;
    if (kv_is_lock(item->key)) {
        add_record(l, item);
    } else if (suffix > 0) {
        struct lock_claim c = claim_on(l, item->key, item);
        c.name.size -= suffix;
        c.value = arena_copy(&l->arena,
                             (struct bytes){value.data, value.size < VALUE_MAX
                                                            ? value.size
                                                            : VALUE_MAX});
        c.kind = "lock";
        c.is_queued = true;
        c.order = item->create_revision;
        add(l, c);
    }
}

static int compare_locks(const struct lock_claim *a, const struct lock_claim *b)
{
    const int by_name = bytes_compare(a->name, b->name);
    const int by_kind = a->is_queued - b->is_queued;
    const int by_file = (a->file > b->file) - (a->file < b->file);
    return by_name != 0 ? by_name : by_kind != 0 ? by_kind : by_file;
}

static int compare_claims(const void *left, const void *right)
{
    const struct lock_claim *a = left, *b = right;
    const int64_t keys[] = {compare_locks(a, b), a->order - b->order,
                            (a->lease > b->lease) - (a->lease < b->lease),
                            (int64_t)a->pid - b->pid, strcmp(a->kind, b->kind)};
    for (size_t i = 0; i < count_of(keys); i++) {
        if (keys[i] != 0) {
            return keys[i] < 0 ? -1 : 1;
        }
    }
    return 0;
}

/* A lock waits for every older key below NAME/, so also for the entries of the
 * locks below it. Their names follow its own in the sorted list. */
static bool waits_for_nested(const struct lock_claims *l, size_t index)
{
    const struct lock_claim *c = &l->all[index];
    for (size_t i = index + 1;
         i < l->count && bytes_starts_with(l->all[i].name, c->name); i++) {
        const struct lock_claim *other = &l->all[i];
        if (other->is_queued && other->order < c->order &&
            other->key.data[c->name.size] == '/') {
            return true;
        }
    }
    return false;
}

void lock_claims_settle(struct lock_claims *l)
{
    size_t count = 0;
    if (l->count > 0) {
        qsort(l->all, l->count, sizeof *l->all, compare_claims);
    }
    for (size_t i = 0; i < l->count; i++) {
        struct lock_claim c = l->all[i];
        struct lock_claim *last = count > 0 ? &l->all[count - 1] : NULL;
        const bool is_first = last == NULL || compare_locks(last, &c) != 0;
        c.is_held |= c.is_queued && is_first && !waits_for_nested(l, i);
        if (is_first || compare_claims(last, &c) != 0) {
            l->all[count++] = c;
        } else {
            /* A process can lock many ranges of a file. */
            last->is_shared &= c.is_shared;
        }
    }
    l->count = count;
}
