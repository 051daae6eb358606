/* Requests that list and change prefix quotas. The store enforces them. */

#include "store/quota/quota.h"
#include "node/replica/replica_internal.h"

static struct admin_quota *call_of(const struct pending *p)
{
    return container_of(p->call, struct admin_quota, call);
}

void replica_quota(struct replica *r, struct admin_quota *call)
{
    const bool changes = call->change.prefix.size > 0;
    const enum status st = !changes ? ST_OK
                           : kv_quota_change_is_valid(&call->change)
                               ? replica_has_leader(r)
                               : ST_INVALID;
    call->quotas_count = 0;
    (void)replica_submit(r, &call->call, PENDING_QUOTA, changes, st);
}

enum status replica_encode_quota(struct replica *r,
                                 const struct store_stamp *stamp,
                                 const struct pending *p)
{
    store_encode_quota(stamp, &call_of(p)->change, &r->command);
    return ST_OK;
}

void replica_list_quotas(struct replica *r, const struct pending *p)
{
    struct admin_quota *call = call_of(p);
    call->quotas_count = store_quotas(r->store, r->results, &call->quotas);
}
