#include "fs/ops/quota.h"

#include "fs/core/target.h"

void fs_quota_request(struct fs_call *c, const struct fs_node *n)
{
    struct kv_range_spec *spec = fs_call_range(c);
    spec->keys = n != NULL ? fs_call_key(c, n) : fs_target_key(&c->target);
    spec->quota = spec->keys_only = spec->serializable = true;
    c->inner = true; /* the caller may lack the permission to read */
}

uint64_t fs_quota_size_max(const struct fs_call *c)
{
    const struct kv_range_result *r = &c->range.result;
    if (fs_call_status(c) != ST_OK || r->quota.limit_bytes == 0) {
        return UINT64_MAX; /* the publication decides */
    }
    const uint64_t left = kv_quota_left(&r->quota);
    const size_t key_size = c->range.spec.keys.key.size;
    return r->items_count > 0 ? left + r->items[0].value_size
           : left > key_size  ? left - key_size
                              : 0;
}

bool fs_quota_allows(const struct fs_call *c, uint64_t size)
{
    const struct kv_range_result *r = &c->range.result;
    const uint64_t allowed = fs_quota_size_max(c);
    return size <= allowed &&
           (allowed > 0 || r->items_count > 0 ||
            kv_quota_left(&r->quota) >= c->range.spec.keys.key.size);
}
