#include "api/services/forecast.h"

#include "lib/kv/locks.h"
#include "lib/proto/extension.h"
#include "lib/proto/wire.h"

void api_add_forecast(const struct api_call *c, struct buf *response)
{
    struct kv *kv = c->api->kv;
    if (kv->ops->encode_forecast != NULL) {
        const size_t mark = wire_begin(response, EXTENSION_FORECAST);
        kv->ops->encode_forecast(kv, &c->identity.caller, response);
        wire_end(response, mark);
    }
}

void api_offer_forecast(const struct api_call *c, struct buf *response)
{
    if (wire_number(c->message, EXTENSION_FORECAST) != 0) {
        api_add_forecast(c, response);
    }
}

/* Whether the transaction, inside any guards, begins with the put of a file. */
static bool puts_file(const struct kv_txn_spec *t)
{
    const struct kv_op *op = t->success_count > 0 ? t->success : t->failure;
    if (t->success_count + t->failure_count == 0) {
        return false;
    }
    return op->type == KV_OP_TXN
               ? puts_file(op->txn)
               : op->type == KV_OP_PUT && !kv_is_lock(op->put.key);
}

/* A probe can cause a compaction or an alarm, so it may ask only for what its
 * user could put. */
uint64_t api_probe_bytes(const struct api_call *c)
{
    const uint64_t size = wire_number(c->message, EXTENSION_PROBE_BYTES);
    if (size == 0 || !puts_file(&c->txn.spec)) {
        return 0;
    }
    const struct kv_status *s = api_status(c->api);
    const uint64_t max = s->value_bytes_max + s->request_bytes_max;
    return size < max ? size : max;
}
