#include "store/write_limits.h"

#include "lib/kv/forecast.h"
#include "store/auth_check.h"
#include "store/quota/table.h"

#define LIST_BYTES_MAX 2048 /* for the ranges, and again for the quotas */
/* Quotas with more space than this share one entry. */
#define AMPLE_BYTES 65536

static struct kv_keys keys_of(const struct auth_span *span)
{
    static const uint8_t zero[1];
    return (struct kv_keys){span->from,
                            span->open ? (struct bytes){zero, 1} : span->to};
}

/* Whether one of the sorted spans has a key with this prefix. */
static bool reach_into(const struct auth_spans *spans, struct bytes prefix)
{
    size_t from = 0, to = spans->count;
    while (from < to) {
        const size_t middle = from + (to - from) / 2;
        const struct kv_keys keys = keys_of(&spans->list[middle]);
        if (keys_reach_into(&keys, prefix)) {
            return true;
        }
        if (bytes_compare(keys.key, prefix) < 0) {
            from = middle + 1;
        } else {
            to = middle;
        }
    }
    return false;
}

static void add_quotas(const struct store *s, const struct auth_spans *spans,
                       struct buf *to)
{
    const struct quota_table table = quota_table(s);
    const size_t end = to->size + LIST_BYTES_MAX;
    uint64_t least = UINT64_MAX;
    for (size_t i = 0; i < table.count; i++) {
        const struct kv_quota q = quota_table_at(&table, i);
        const uint64_t left = kv_quota_left(&q);
        if (left >= least || !reach_into(spans, q.prefix)) {
            continue;
        }
        if (left < AMPLE_BYTES && to->size < end) {
            kv_forecast_add(to, KV_FORECAST_QUOTA,
                            (struct kv_keys){.key = q.prefix}, left);
        } else {
            least = left;
        }
    }
    if (least != UINT64_MAX) {
        kv_forecast_add(to, KV_FORECAST_QUOTA,
                        (struct kv_keys){.key = BYTES_NONE}, least);
    }
}

void store_write_limits(const struct store *s, struct bytes user,
                        struct buf *to)
{
    const struct auth_spans *spans = auth_writable_spans(s, user);
    const size_t end = to->size + LIST_BYTES_MAX;
    for (size_t i = 0; i < spans->count && to->size < end; i++) {
        kv_forecast_add(to, KV_FORECAST_WRITABLE, keys_of(&spans->list[i]), 0);
    }
    add_quotas(s, spans, to);
}
