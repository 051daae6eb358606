/* keelfspb.Maintenance/Quota: lists, sets or removes prefix quotas.
 *
 *   request   1 prefix; without one, the quotas are listed
 *             2 limit in bytes; 0 removes the prefix's quota
 *   response  1 header
 *             2 of a list, repeated: 1 prefix  2 limit  3 bytes in use */

#include "api/internal.h"
#include "lib/proto/kv_response.h"
#include "lib/proto/wire.h"

static void done(struct kv_call *call)
{
    struct api_call *c = container_of(call, struct api_call, quota.call);
    if (!api_call_back(c)) {
        return;
    }
    struct buf *b = api_begin(c);
    kv_response_header(b, &call->header);
    for (size_t i = 0; i < c->quota.quotas_count; i++) {
        const struct kv_quota *q = &c->quota.quotas[i];
        const size_t mark = wire_begin(b, 2);
        wire_add_bytes(b, 1, q->prefix);
        wire_add_number(b, 2, q->limit_bytes);
        wire_add_number(b, 3, q->used_bytes);
        wire_end(b, mark);
    }
    api_send_end(c);
}

void api_quota(struct api_call *c, struct bytes message)
{
    struct kv_quota_change change = {.limit_bytes = 0};
    struct wire_reader r = wire_reader_of(api_keep(c, message));
    struct wire_field f;
    while (wire_next(&r, &f)) {
        if (f.number == 1) {
            r.failed |= f.type != WIRE_BYTES;
            change.prefix = f.bytes;
        } else if (f.number == 2) {
            r.failed |= f.type != WIRE_VARINT;
            change.limit_bytes = f.value;
        }
    }
    const bool lists = change.prefix.size == 0 && change.limit_bytes == 0;
    if (r.failed || (!lists && !kv_quota_change_is_valid(&change))) {
        api_fail(c, API_ERROR(
                        GRPC_INVALID_ARGUMENT,
                        "keelfs: invalid quota: the prefix must have 1 to 1024 "
                        "bytes and must not begin with a NUL byte"));
        return;
    }
    c->quota = (struct admin_quota){.change = change};
    if (api_submit_admin(c, &c->quota.call, done)) {
        admin_quota(c->api->admin, &c->quota);
    }
}
