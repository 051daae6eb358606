#include "fs/ops/quota.h"

#include <fcntl.h>

#include "fs/core/target.h"
#include "fs/file/handle.h"

void fs_quota_request(struct fs_call *c, const struct fs_node *n)
{
    struct kv_range_spec *spec = fs_call_read(c, n);
    spec->quota = spec->keys_only = spec->serializable = true;
    c->inner = true; /* the caller may lack the permission to read */
}

/* Returns where the write ends. */
static uint64_t end_of(const struct fs_call *c)
{
    return c->size + ((c->flags & O_APPEND) != 0 ? fs_handle_size(c->handle)
                                                 : (uint64_t)c->offset);
}

/* Returns the largest size that the file can have within the quota. */
static uint64_t size_allowed(const struct fs_call *c)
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
    const uint64_t allowed = size_allowed(c);
    return size <= allowed &&
           (allowed > 0 || r->items_count > 0 ||
            kv_quota_left(&r->quota) >= c->range.spec.keys.key.size);
}

static void ask(struct fs_call *c, bool serializable);

static void answered(struct fs_call *c)
{
    struct fs_handle *h = c->handle;
    c->inner = false;
    c->fallback = NULL;
    h->quota_size = size_allowed(c);
    if (end_of(c) <= h->quota_size) {
        c->after(c);
    } else if (c->range.spec.serializable) {
        ask(c, false); /* this member may not know that space was freed */
    } else {
        if (h->writing != NULL) {
            fs_writing_refuse(h->writing, end_of(c) - c->size, ST_QUOTA);
        }
        fs_reply_status(c, ST_QUOTA);
    }
}

static bool timed_out(struct fs_call *c)
{
    answered(c);
    return true;
}

static void ask(struct fs_call *c, bool serializable)
{
    fs_quota_request(c, c->handle->node);
    c->range.spec.serializable = serializable;
    c->fallback = timed_out;
    fs_call_ask(c, answered);
}

void fs_quota_check_write(struct fs_call *c, fs_step *next)
{
    const struct fs_handle *h = c->handle;
    const struct kv_status status = fs_status(c->fs);
    if (status.quotas != KV_QUOTAS_SOME || !status.writable ||
        end_of(c) <= h->quota_size || !fs_handle_writes(h) ||
        fs_node_is_gone(h->node) || h->node->state == FS_NODE_LOCAL) {
        next(c);
        return;
    }
    c->after = next;
    ask(c, true);
}
