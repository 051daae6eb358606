#include "lib/kv/forecast.h"

#include "lib/base/codec.h"

void kv_forecast_add(struct buf *to, enum kv_forecast_kind kind,
                     struct kv_keys keys, uint64_t number)
{
    write_u8(to, (uint8_t)kind);
    write_sized(to, keys.key);
    write_sized(to, keys.end);
    write_varint(to, number);
}

struct kv_forecast kv_forecast_read(struct bytes encoded, struct bytes key)
{
    struct kv_forecast f = {
        .is_known = true, .may_be_denied = true, .quota_left = UINT64_MAX};
    struct reader r = reader_of(encoded);
    bool is_standby = false;
    do {
        struct kv_keys keys;
        const uint8_t kind = read_u8(&r);
        keys.key = read_sized(&r);
        keys.end = read_sized(&r);
        const uint64_t number = read_varint(&r);
        if (!reader_ok(&r)) {
            return (struct kv_forecast){.is_known = false};
        }
        if (kind == KV_FORECAST_USED) {
            f.used_bytes = number;
        } else if (kind == KV_FORECAST_FULL) {
            f.may_be_full = true;
        } else if (kind == KV_FORECAST_WRITABLE && keys_contain(&keys, key)) {
            f.may_be_denied = false;
        } else if (kind == KV_FORECAST_QUOTA && number < f.quota_left &&
                   bytes_starts_with(key, keys.key)) {
            f.quota_left = number;
        } else if (kind == KV_FORECAST_STANDBY) {
            is_standby |= bytes_starts_with(key, keys.key);
        }
    } while (!reader_done(&r));
    f.may_be_denied |= is_standby;
    return f;
}
