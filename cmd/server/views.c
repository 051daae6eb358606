#include "cmd/server/views.h"

#include "admin/status/deployment_view.h"
#include "admin/status/lock_view.h"
#include "admin/status/share_view.h"
#include "cmd/server/lock_names.h"
#include "lib/kv/locks.h"

static enum status read_range(void *arg, struct kv_range_spec spec,
                              struct kv_range_result *ret,
                              int64_t *ret_revision)
{
    return api_view_range(arg, spec, ret, ret_revision);
}

static enum status read_lease(void *arg, int64_t id,
                              struct kv_lease_result *ret)
{
    return api_view_lease(arg, id, ret);
}

static bool may_read(void *arg, struct bytes key)
{
    return api_view_may_read(arg, (struct kv_keys){.key = key}) == ST_OK;
}

static struct view_reader reader_of(struct api_view *v)
{
    return (struct view_reader){.range = read_range,
                                .lease = read_lease,
                                .arg = v,
                                .may_read = may_read};
}

/* Keeps the claims whose keys or lock records the caller may read. */
static enum status drop_unreadable(struct api_view *v, bool may_read_records,
                                   struct lock_claims *claims)
{
    size_t count = 0;
    for (size_t i = 0; i < claims->count; i++) {
        const struct lock_claim c = claims->all[i];
        const enum status st =
            may_read_records && !c.is_queued
                ? ST_OK
                : api_view_may_read(v, (struct kv_keys){.key = c.key});
        if (st == ST_OK) {
            claims->all[count++] = c;
        } else if (st != ST_DENIED) {
            return st;
        }
    }
    claims->count = count;
    return ST_OK;
}

/* Only root may list all leases, so the member reads with its own rights. */
enum status views_write_locks(struct api_view *v, size_t limit, struct buf *to)
{
    struct lock_claims claims = {0};
    api_view_announce(v, KV_LOCKS);
    enum status st = api_view_may_read(v, KV_LOCKS);
    const bool may_read_records = st == ST_OK;
    if (st != ST_OK && st != ST_DENIED) {
        return st;
    }
    api_view_use_own_rights(v);
    st = lock_view_read(reader_of(v), &claims);
    st = st == ST_OK ? lock_names_update(v, &claims) : st;
    lock_claims_settle(&claims);
    st = st == ST_OK ? drop_unreadable(v, may_read_records, &claims) : st;
    if (st == ST_OK) {
        lock_view_write(&claims, limit, to);
    }
    arena_fini(&claims.arena);
    return st;
}

enum status views_write_shares(struct api_view *v, const char *directory,
                               struct buf *to)
{
    api_view_announce(v, (struct kv_keys){.key = bytes_of(directory)});
    return share_view_write(reader_of(v), directory, to);
}

enum status views_write_deployment(struct api_view *v,
                                   struct overview_cache *overview,
                                   const char *service, struct buf *to)
{
    if (!record_is_name(service)) {
        return ST_INVALID;
    }
    struct deployment d;
    scoped_arena arena = {0};
    api_view_announce(
        v,
        inventory_folder((struct inventory){.service = service}, &arena, ""));
    const enum status st = deployment_view_read(reader_of(v), service, &d);
    if (st == ST_OK) {
        /* Only root may see the cluster's machines. */
        const struct overview *o = overview != NULL && api_view_is_root(v)
                                       ? overview_cache_get(overview)
                                       : NULL;
        if (o != NULL) {
            deployment_find_agents(&d, service, o);
        }
        deployment_view_write(&d, to);
    }
    deployment_fini(&d);
    return st;
}
