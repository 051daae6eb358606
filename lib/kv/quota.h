/* Prefix quotas: limits on the current keys and values below a prefix. */
#ifndef LIB_KV_QUOTA_H
#define LIB_KV_QUOTA_H

#include "lib/base/bytes.h"

/* All quotas are one record of the store, of at most 1 MiB. */
#define KV_QUOTAS_MAX       1000
#define KV_QUOTA_PREFIX_MAX 1024

struct kv_quota {
    struct bytes prefix;
    uint64_t limit_bytes;
    uint64_t used_bytes; /* above the limit if that was set too low */
};

static inline uint64_t kv_quota_left(const struct kv_quota *q)
{
    return q->limit_bytes > q->used_bytes ? q->limit_bytes - q->used_bytes : 0;
}

/* Sets the prefix's limit or, with a limit of 0, removes its quota. */
struct kv_quota_change {
    struct bytes prefix;
    uint64_t limit_bytes;
};

/* Keys that begin with a NUL byte, such as lock records, have no quota. */
static inline bool kv_quota_change_is_valid(const struct kv_quota_change *c)
{
    return c->prefix.size > 0 && c->prefix.size <= KV_QUOTA_PREFIX_MAX &&
           c->prefix.data[0] != 0 && c->limit_bytes <= INT64_MAX;
}

/* Whether a cluster has any quota. The numbers are sent to clients. */
enum kv_quotas {
    KV_QUOTAS_NONE,
    KV_QUOTAS_NONE_YET, /* a client's last poll found none */
    KV_QUOTAS_SOME
};

#endif
