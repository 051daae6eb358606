#include "cmd/server/views.h"

#include <inttypes.h>
#include <stdio.h>

#include "admin/status/deployment.h"
#include "admin/status/lock_claims.h"
#include "lib/base/json_writer.h"
#include "lib/base/text.h"
#include "lib/kv/author.h"
#include "lib/kv/locks.h"

#define VALUE_MAX        (1 << 20) /* bytes that are read of a single key */
#define RECORDS_PER_READ 64
#define CLAIMS_MAX       2000 /* in a response */

static void add_author(struct json_writer *w, struct bytes author)
{
    scoped_buf text = {0};
    kv_author_text(author, &text);
    json_add_text(w, "author", buf_bytes(&text));
}

/* --- locks --- */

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
        for (size_t i = 0; i < r.items_count; i++) {
            lock_claims_add(claims, &r.items[i]);
        }
        if (r.more) {
            buf_clear(&from);
            buf_append(&from, r.items[r.items_count - 1].key);
            buf_append_byte(&from, 0);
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
        const struct kv_range_spec spec = {
            .keys.key = keys[i], .value_max = VALUE_MAX, .authors = true};
        st = api_view_range(v, spec, &r, &revision);
        if (r.items_count > 0) {
            lock_claims_add(claims, &r.items[0]);
        }
    }
    return st;
}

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

static void add_claim(struct json_writer *w, const struct lock_claim *c)
{
    char lease[24];
    (void)snprintf(lease, sizeof lease, "%" PRIx64, c->lease);
    json_open_object(w, NULL);
    json_add_base64(w, "name", c->name);
    json_add_base64(w, "key", c->key);
    json_add_base64(w, "value", c->value);
    json_add_optional(w, "kind", c->kind);
    json_add_bool(w, "holds", c->is_held);
    json_add_bool(w, "queued", c->is_queued);
    json_add_bool(w, "shared", c->is_shared);
    json_add_optional(w, "lease", lease);
    json_add_uint(w, "pid", c->pid);
    add_author(w, c->author);
    json_close(w);
}

/* Only root may list all leases, so the member reads them, and shows the claims
 * whose keys the user may read. */
static enum status write_locks(struct api_view *v, struct json_writer *w)
{
    const struct bytes zero = {(const uint8_t *)"", 1};
    struct lock_claims claims = {0};
    size_t count = 0;
    api_view_announce(v, KV_LOCKS);
    enum status st = api_view_may_read(v, zero);
    if (st != ST_OK && st != ST_DENIED) {
        return st;
    }
    api_view_use_own_rights(v);
    st = read_claims(v, &claims);
    lock_claims_settle(&claims);
    json_open_array(w, "claims");
    for (size_t i = 0; st == ST_OK && i < claims.count; i++) {
        const struct lock_claim *c = &claims.all[i];
        const enum status may = api_view_may_read(v, c->key);
        st = may == ST_DENIED ? ST_OK : may;
        if (may == ST_OK && count++ < CLAIMS_MAX) {
            add_claim(w, c);
        }
    }
    json_close(w);
    json_add_uint(w, "count", count);
    arena_fini(&claims.arena);
    return st;
}

/* --- deployments --- */

static enum status read_keys(void *arg, struct kv_range_spec spec,
                             struct arena *arena, struct inventory_keys *ret,
                             struct fault *reterr)
{
    struct kv_range_result r;
    int64_t revision = 0;
    (void)reterr;
    spec.value_max = spec.keys.end.size == 0 ? VALUE_MAX : 0;
    const enum status st = api_view_range(arg, spec, &r, &revision);
    struct kv_item *items = arena_new(arena, r.items_count + 1, sizeof *items);
    for (size_t i = 0; i < r.items_count; i++) {
        items[i] = r.items[i];
        items[i].key = arena_copy(arena, items[i].key);
        items[i].value = arena_copy(arena, items[i].value);
        items[i].author = arena_copy(arena, items[i].author);
        items[i].attrs = BYTES_NONE;
    }
    *ret = (struct inventory_keys){items, r.items_count, r.more, revision};
    return st;
}

static void open_release(struct json_writer *w, const char *name,
                         const char *id, const struct kv_item *item)
{
    json_open_object(w, name);
    json_add_optional(w, "id", id);
    json_add_int(w, "time", item->mtime_ns);
    add_author(w, item->author);
}

static void add_pointer(struct json_writer *w, const char *name,
                        const struct deployment_pointer *p)
{
    if (p->item != NULL) {
        open_release(w, name, p->id, p->item);
        json_close(w);
    }
}

static void add_machine(struct json_writer *w, const struct deployment *d,
                        size_t index)
{
    const struct fleet_machine *m = &d->fleet.machines[index];
    json_open_object(w, NULL);
    json_add_optional(w, "name", m->name);
    json_add_optional(w, "release", m->report.release);
    json_add_optional(w, "condition", deployment_condition(d, index));
    json_add_int(w, "time", m->time_ns);
    json_add_optional(w, "error", m->report.error);
    json_add_optional(w, "unhealthy", m->report.unhealthy);
    json_add_optional(w, "drift", m->report.drift);
    json_close(w);
}

static void add_deployment(struct json_writer *w, const struct deployment *d)
{
    add_pointer(w, "stable", &d->stable);
    add_pointer(w, "trial", &d->trial);
    add_pointer(w, "failed", &d->failed);
    json_add_optional(w, "failure", d->failure);
    json_add_uint(w, "machines_on_trial", d->machines_on_trial);
    json_open_array(w, "releases");
    for (size_t i = 0; i < d->releases_count; i++) {
        const struct stored_release *r = &d->releases[i];
        open_release(w, NULL, r->id, r->item);
        json_add_uint(w, "bytes", r->item->value_size);
        json_add_bool(w, "deployed", r->item->version > 1);
        json_add_optional(w, "message", d->messages[i]);
        json_close(w);
    }
    json_close(w);
    json_open_array(w, "machines");
    for (size_t i = 0; i < d->fleet.count; i++) {
        add_machine(w, d, i);
    }
}

static enum status write_deployment(struct api_view *v,
                                    struct overview_cache *cache,
                                    const char *service, struct json_writer *w)
{
    const struct inventory keys = {service, read_keys, v};
    struct deployment d;
    scoped_arena arena = {0};
    api_view_announce(v, inventory_folder(keys, &arena, ""));
    const enum status st = deployment_read(keys, &d, NULL);
    if (st == ST_OK) {
        /* Only root may see the cluster's machines. */
        const struct overview *o = cache != NULL && api_view_is_root(v)
                                       ? overview_cache_get(cache)
                                       : NULL;
        if (o != NULL) {
            deployment_find_agents(&d, service, o);
        }
        add_deployment(w, &d);
    }
    deployment_fini(&d);
    return st;
}

enum status views_write(struct api_view *v, struct overview_cache *overview,
                        const char *service, struct buf *to)
{
    struct json_writer w = {.to = to};
    const enum status st = service[0] == '\0' ? write_locks(v, &w)
                           : record_is_name(service)
                               ? write_deployment(v, overview, service, &w)
                               : ST_INVALID;
    json_finish(&w);
    return st;
}
