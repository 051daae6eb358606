/* A forecast tells a client which of its writes the store may refuse. A member
 * attaches one to responses that a mount needs anyway. It is only a hint: the
 * client asks the store before it refuses anything.
 *
 * The encoding is a list of entries, each a kind (one byte), two byte strings
 * with their sizes, and a varint. Unknown kinds are skipped. */
#ifndef LIB_KV_FORECAST_H
#define LIB_KV_FORECAST_H

#include "lib/base/buf.h"
#include "lib/kv/types.h"

enum kv_forecast_kind {
    KV_FORECAST_USED = 1, /* the number is kv_status.used_bytes */
    KV_FORECAST_FULL,     /* an alarm or a full disk refuses puts */
    KV_FORECAST_WRITABLE, /* the user may write these keys */
    /* Keys with this prefix can grow by at least the number of bytes. */
    KV_FORECAST_QUOTA,
    KV_FORECAST_STANDBY /* only a mirror may write keys with this prefix */
};

/* What a forecast says about one key. Zeroed, it gives no reason for doubt. */
struct kv_forecast {
    bool may_be_denied, may_be_full;
    /* A member has sent it. That member supports kv_txn.probe_bytes, and the
     * remaining fields are valid. */
    bool is_known;
    uint64_t used_bytes;
    uint64_t quota_left; /* a lower bound; UINT64_MAX without a quota */
};

void kv_forecast_add(struct buf *to, enum kv_forecast_kind kind,
                     struct kv_keys keys, uint64_t number);
/* The result is zeroed if `encoded` is empty or malformed. */
struct kv_forecast kv_forecast_read(struct bytes encoded, struct bytes key);

#endif
