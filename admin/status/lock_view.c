#include "admin/status/lock_view.h"

#include "lib/kv/author.h"
#include "lib/kv/locks.h"
#include "lib/proto/wire.h"

#define RECORDS_PER_READ 64
#define CLAIMS_SIZE_MAX  ((size_t)32 << 20)
/* Of that, the claims that the user may not read take at most this much, once
 * for queues and once for files. So other users' locks cannot displace the
 * user's own. They are read at all because a readable lock may wait for one
 * below it, and a locked file may have been moved to a readable name. */
#define FOREIGN_SIZE_MAX ((size_t)4 << 20)

/* --- reading the claims --- */

static bool may_read(struct view_reader from, struct bytes key)
{
    return from.may_read == NULL || from.may_read(from.arg, key);
}

/* Returns false, and omits the key's claims, if they do not fit. */
static bool add_claims(struct lock_claims *claims, const struct kv_item *item)
{
    const size_t count = claims->count;
    lock_claims_add(claims, item);
    if (claims->size > CLAIMS_SIZE_MAX) {
        claims->count = count;
        claims->is_partial = true;
        return false;
    }
    return true;
}

/* Returns false at the first readable record that does not fit. */
static bool add_page_of_records(struct view_reader from,
                                const struct kv_range_result *r,
                                size_t *foreign_size,
                                struct lock_claims *claims)
{
    for (size_t i = 0; i < r->items_count; i++) {
        const struct kv_item *item = &r->items[i];
        const bool is_foreign = !may_read(from, item->key) &&
                                !may_read(from, kv_lock_name(item->value));
        const size_t size = claims->size;
        if (is_foreign && *foreign_size > FOREIGN_SIZE_MAX) {
            continue;
        }
        if (!add_claims(claims, item)) {
            return false;
        }
        *foreign_size += is_foreign ? claims->size - size : 0;
    }
    return true;
}

static enum status omit_denied(enum status st, struct lock_claims *claims)
{
    claims->is_partial |= st == ST_DENIED;
    return st == ST_DENIED ? ST_OK : st;
}

static enum status add_records(struct view_reader from,
                               struct lock_claims *claims)
{
    struct kv_range_result r;
    int64_t revision;
    enum status st;
    size_t foreign_size = 0;
    scoped_buf first = {0};
    buf_append(&first, KV_LOCKS_PREFIX);
    do {
        const struct kv_range_spec spec = {
            .keys = {buf_bytes(&first), KV_LOCKS_END},
            .limit = RECORDS_PER_READ,
            .count_bounded = true,
            .authors = true};
        st = from.range(from.arg, spec, &r, &revision);
    } while (add_page_of_records(from, &r, &foreign_size, claims) &&
             view_next_page(&r, &first));
    return omit_denied(st, claims);
}

struct entries {
    struct arena arena;
    struct buf keys;     /* as struct bytes */
    size_t size;         /* of all keys */
    size_t foreign_size; /* of the claims that the user may not read */
};

static enum status find_entries(struct view_reader from, int64_t lease,
                                struct entries *to)
{
    struct kv_lease_result found;
    const enum status st = from.lease(from.arg, lease, &found);
    for (size_t i = 0; i < found.keys_count; i++) {
        if (!lock_claims_is_entry(found.keys[i], lease)) {
            continue;
        }
        if (!may_read(from, found.keys[i])) {
            to->foreign_size += sizeof(struct lock_claim) + found.keys[i].size;
            if (to->foreign_size > FOREIGN_SIZE_MAX) {
                continue;
            }
        }
        const struct bytes key = arena_copy(&to->arena, found.keys[i]);
        buf_append(&to->keys,
                   (struct bytes){(const uint8_t *)&key, sizeof key});
        to->size += sizeof key + key.size;
        if (to->size > CLAIMS_SIZE_MAX) {
            return ST_TOO_MANY;
        }
    }
    return st;
}

/* Without all entries of a lock, a waiter would be taken for the holder. So
 * this fails if they do not fit. */
static enum status add_entries(struct view_reader from,
                               const struct entries *entries,
                               struct lock_claims *claims)
{
    const struct bytes *keys = (const void *)entries->keys.data;
    const size_t count = entries->keys.size / sizeof *keys;
    enum status st = ST_OK;
    if (from.announce != NULL) {
        from.announce(from.arg, keys, count);
    }
    for (size_t i = 0; st == ST_OK && i < count; i++) {
        struct kv_range_result r;
        int64_t revision;
        const struct kv_range_spec spec = {.keys.key = keys[i],
                                           .value_max = VIEW_VALUE_MAX,
                                           .authors = true,
                                           .serializable = true};
        st = omit_denied(from.range(from.arg, spec, &r, &revision), claims);
        if (r.items_count > 0 && !add_claims(claims, &r.items[0])) {
            st = ST_TOO_MANY;
        }
    }
    return st;
}

/* In a member, the list of leases makes the replica current, so no lease or
 * entry costs a round trip to the leader. */
enum status lock_view_read(struct view_reader from, struct lock_claims *claims)
{
    struct kv_lease_result leases;
    enum status st = omit_denied(from.lease(from.arg, 0, &leases), claims);
    scoped_buf copy = {0};
    buf_append(&copy, (struct bytes){(const uint8_t *)leases.ids,
                                     leases.ids_count * sizeof *leases.ids});
    const int64_t *ids = (const void *)copy.data;
    struct entries entries = {.size = 0};
    for (size_t i = 0; st == ST_OK && i < leases.ids_count; i++) {
        st = omit_denied(find_entries(from, ids[i], &entries), claims);
    }
    st = st == ST_OK ? add_entries(from, &entries, claims) : st;
    arena_fini(&entries.arena);
    buf_fini(&entries.keys);
    return st == ST_OK ? add_records(from, claims) : st;
}

/* --- the response --- */

static void add_claim(struct buf *to, const struct lock_claim *c)
{
    scoped_buf author = {0};
    kv_author_text(c->author, &author);
    const size_t mark = wire_begin(to, 2);
    wire_add_bytes(to, 1, c->name);
    wire_add_bytes(to, 2, c->key);
    wire_add_bytes(to, 3, c->value);
    wire_add_text(to, 4, c->kind);
    wire_add_number(to, 5, c->is_held);
    wire_add_number(to, 6, c->is_queued);
    wire_add_number(to, 7, c->is_shared);
    wire_add_number(to, 8, c->has_former_name);
    wire_add_number(to, 9, (uint64_t)c->lease);
    wire_add_number(to, 10, c->pid);
    wire_add_bytes(to, 11, c->author);
    wire_add_bytes(to, 12, buf_bytes(&author));
    wire_end(to, mark);
}

void lock_view_write(const struct lock_claims *claims, size_t limit,
                     struct buf *to)
{
    for (size_t i = 0; i < claims->count && (i < limit || limit == 0); i++) {
        add_claim(to, &claims->all[i]);
    }
    wire_add_number(to, 3, claims->count);
    wire_add_number(to, 4, claims->is_partial);
}
