#include "cmd/server/lock_view.h"

#include "admin/status/lock_claims.h"
#include "lib/base/omap.h"
#include "lib/kv/author.h"
#include "lib/kv/locks.h"
#include "lib/kv/prefix.h"
#include "lib/proto/wire.h"

#define VALUE_MAX        (1 << 20) /* bytes that are read of a single key */
#define RECORDS_PER_READ 64
#define KEYS_PER_READ    1000
#define SEARCH_READS_MAX 100 /* for the names of all moved files */
/* Beyond this, `keelfs locks` computes the list by itself. */
#define CLAIMS_SIZE_MAX ((size_t)32 << 20)

/* --- reading the claims --- */

static enum status add_claims(struct lock_claims *claims,
                              const struct kv_range_result *r)
{
    for (size_t i = 0; i < r->items_count; i++) {
        lock_claims_add(claims, &r->items[i]);
        if (claims->size > CLAIMS_SIZE_MAX) {
            return ST_TOO_MANY;
        }
    }
    return ST_OK;
}

static void continue_after(const struct kv_range_result *r, struct buf *ret)
{
    buf_clear(ret);
    buf_append(ret, r->items[r->items_count - 1].key);
    buf_append_byte(ret, 0);
}

static enum status add_records(struct api_view *v, struct lock_claims *claims)
{
    struct kv_range_result r = {.more = true};
    int64_t revision = 0;
    enum status st = ST_OK;
    scoped_buf from = {0};
    buf_append(&from, KV_LOCKS_PREFIX);
    while (st == ST_OK && r.more) {
        const struct kv_range_spec spec = {
            .keys = {buf_bytes(&from), KV_LOCKS_END},
            .limit = RECORDS_PER_READ,
            .count_bounded = true,
            .authors = true};
        st = api_view_range(v, spec, &r, &revision);
        st = st == ST_OK ? add_claims(claims, &r) : st;
        if (r.more) {
            continue_after(&r, &from);
        }
    }
    return st;
}

static enum status add_entries(struct api_view *v, int64_t lease,
                               struct lock_claims *claims)
{
    struct kv_lease_result found;
    scoped_arena arena = {0};
    size_t count = 0;
    enum status st = api_view_lease(v, lease, &found);
    struct bytes *keys = arena_new(&arena, found.keys_count + 1, sizeof *keys);
    for (size_t i = 0; i < found.keys_count; i++) {
        if (lock_claims_is_entry(found.keys[i], lease)) {
            keys[count++] = arena_copy(&arena, found.keys[i]);
        }
    }
    for (size_t i = 0; st == ST_OK && i < count; i++) {
        struct kv_range_result r;
        int64_t revision;
        const struct kv_range_spec spec = {.keys.key = keys[i],
                                           .value_max = VALUE_MAX,
                                           .authors = true,
                                           .serializable = true};
        st = api_view_range(v, spec, &r, &revision);
        st = st == ST_OK ? add_claims(claims, &r) : st;
    }
    return st;
}

/* The list of leases makes the replica current, so no lease or entry costs a
 * round trip to the leader. */
static enum status read_claims(struct api_view *v, struct lock_claims *claims)
{
    struct kv_lease_result leases;
    enum status st = api_view_lease(v, 0, &leases);
    scoped_buf copy = {0};
    buf_append(&copy, (struct bytes){(const uint8_t *)leases.ids,
                                     leases.ids_count * sizeof *leases.ids});
    const int64_t *ids = (const void *)copy.data;
    for (size_t i = 0; st == ST_OK && i < leases.ids_count; i++) {
        st = add_entries(v, ids[i], claims);
    }
    return st == ST_OK ? add_records(v, claims) : st;
}

/* --- the names of moved files --- */

/* A lock record has the name from the time of the request (lib/kv/locks.h). */
struct moved_file {
    struct omap_node node; /* its key is `number` */
    uint64_t number;
    struct bytes name; /* empty until it is found */
};

struct name_search {
    struct api_view *view;
    struct arena *arena;
    struct omap files;
    size_t missing, reads;
};

static struct moved_file *find_moved(const struct name_search *s,
                                     uint64_t number)
{
    return (struct moved_file *)omap_find(
        &s->files, (struct bytes){(const uint8_t *)&number, sizeof number});
}

/* The replica is current, because the claims were just read from it. */
static enum status read_names(struct api_view *v, struct kv_keys keys,
                              int64_t limit, struct kv_range_result *ret)
{
    int64_t revision;
    const struct kv_range_spec spec = {.keys = keys,
                                       .limit = limit,
                                       .keys_only = true,
                                       .count_bounded = true,
                                       .serializable = true};
    return api_view_range(v, spec, ret, &revision);
}

static enum status check_name(struct name_search *s, struct lock_claim *c)
{
    struct kv_range_result r;
    const enum status st =
        read_names(s->view, (struct kv_keys){.key = c->name}, 1, &r);
    c->has_former_name =
        r.items_count == 0 ||
        kv_lock_file_number(r.items[0].ino, r.items[0].attrs) != c->file;
    if (c->has_former_name && find_moved(s, c->file) == NULL) {
        struct moved_file *f = arena_get_zeroed(s->arena, sizeof *f);
        f->number = c->file;
        f->node.key = (struct bytes){(uint8_t *)&f->number, sizeof f->number};
        (void)omap_insert(&s->files, &f->node);
        s->missing++;
    }
    return st;
}

/* Looks for the moved files among the keys, until s->reads reaches the limit.
 */
static enum status search(struct name_search *s, struct kv_keys keys,
                          size_t reads_max)
{
    struct kv_range_result r = {.more = true};
    enum status st = ST_OK;
    scoped_buf from = {0};
    buf_append(&from, keys.key);
    while (st == ST_OK && r.more && s->missing > 0 && s->reads < reads_max) {
        s->reads++;
        st = read_names(s->view, (struct kv_keys){buf_bytes(&from), keys.end},
                        KEYS_PER_READ, &r);
        for (size_t i = 0; i < r.items_count; i++) {
            const struct kv_item *item = &r.items[i];
            struct moved_file *f =
                find_moved(s, kv_lock_file_number(item->ino, item->attrs));
            if (f != NULL && f->name.size == 0) {
                f->name = arena_copy(s->arena, item->key);
                s->missing--;
            }
        }
        if (r.more) {
            continue_after(&r, &from);
        }
    }
    return st;
}

/* Most files are renamed within their directory. */
static enum status search_beside(struct name_search *s, struct bytes name)
{
    struct bytes directory = name;
    while (directory.size > 0 && directory.data[directory.size - 1] != '/') {
        directory.size--;
    }
    const struct kv_keys keys = {directory, prefix_end(s->arena, directory)};
    const bool may_read = directory.size > 0 && s->reads < SEARCH_READS_MAX / 2;
    return may_read ? search(s, keys, s->reads + 1) : ST_OK;
}

static enum status update_names(struct api_view *v, struct lock_claims *l)
{
    /* Only keelfs's own keys begin with a zero byte. */
    const struct kv_keys all = {bytes_of("\1"), {(const uint8_t *)"", 1}};
    struct name_search s = {.view = v, .arena = &l->arena};
    enum status st = ST_OK;
    for (size_t i = 0; st == ST_OK && i < l->count; i++) {
        struct lock_claim *c = &l->all[i];
        const size_t missing = s.missing;
        if (i > 0 && c[-1].file == c->file &&
            bytes_equal(c[-1].name, c->name)) {
            c->has_former_name = c[-1].has_former_name;
        } else if (!c->is_queued && c->name.size > 0) {
            st = check_name(&s, c);
        }
        if (st == ST_OK && s.missing > missing) {
            st = search_beside(&s, c->name);
        }
    }
    st = st == ST_OK ? search(&s, all, SEARCH_READS_MAX) : st;
    for (size_t i = 0; st == ST_OK && i < l->count; i++) {
        struct lock_claim *c = &l->all[i];
        const struct moved_file *f = find_moved(&s, c->file);
        /* The right to read a record does not extend to the present name. */
        if (c->has_former_name && f->name.size > 0 &&
            api_view_may_read(v, (struct kv_keys){.key = f->name}) == ST_OK) {
            c->key = c->name = f->name;
            c->has_former_name = false;
        }
    }
    return st;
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

/* Only root may list all leases, so the member reads them, and shows the claims
 * whose keys or lock records the user may read. */
enum status lock_view_write(struct api_view *v, size_t limit, struct buf *to)
{
    struct lock_claims claims = {0};
    size_t count = 0;
    api_view_announce(v, KV_LOCKS);
    enum status st = api_view_may_read(v, KV_LOCKS);
    const bool may_read_records = st == ST_OK;
    if (st != ST_OK && st != ST_DENIED) {
        return st;
    }
    api_view_use_own_rights(v);
    st = read_claims(v, &claims);
    st = st == ST_OK ? update_names(v, &claims) : st;
    lock_claims_settle(&claims);
    for (size_t i = 0; st == ST_OK && i < claims.count; i++) {
        const struct lock_claim *c = &claims.all[i];
        const enum status may =
            may_read_records && !c->is_queued
                ? ST_OK
                : api_view_may_read(v, (struct kv_keys){.key = c->key});
        st = may == ST_DENIED ? ST_OK : may;
        if (may == ST_OK && (count++ < limit || limit == 0)) {
            add_claim(to, c);
        }
    }
    wire_add_number(to, 3, count);
    arena_fini(&claims.arena);
    return st;
}
