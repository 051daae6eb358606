/* Keeps the member's latest forecast (lib/kv/forecast.h). Stock etcd and a
 * proxy send none. With those, the client goes by the alarm in the member's
 * status and by the outcome of its own writes. */

#include "client/internal.h"
#include "lib/proto/extension.h"
#include "lib/proto/wire.h"

/* How long one denied write puts the rights to all keys in doubt. */
#define DENIED_NS (3600000 * NS_PER_MS)
/* How long a store counts as full if no further status arrives. */
#define FULL_NS (3600000 * NS_PER_MS)

void forecast_request(const struct client *c, struct buf *request)
{
    wire_add_number(request, EXTENSION_FORECAST,
                    c->forecast.encoded.size > 0 && client_is_native(c));
}

void forecast_read(struct client *c, struct bytes response)
{
    struct wire_reader r = wire_reader_of(response);
    for (struct bytes b; wire_next_bytes(&r, EXTENSION_FORECAST, &b);) {
        const struct kv_forecast all = kv_forecast_read(b, BYTES_NONE);
        buf_clear(&c->forecast.encoded);
        if (all.is_known) {
            buf_append(&c->forecast.encoded, b);
            c->facts.used_bytes = all.used_bytes;
        }
    }
}

void forecast_read_status(struct client *c, struct bytes response,
                          bool no_space)
{
    buf_clear(&c->forecast.encoded); /* this may be another, older member */
    c->forecast.full_until_ns = no_space ? loop_now_ns() + FULL_NS : 0;
    forecast_read(c, response);
}

void forecast_note_write(struct client *c, enum status st)
{
    c->forecast.has_written |= st == ST_OK;
    if (st == ST_NO_SPACE) {
        c->forecast.full_until_ns = loop_now_ns() + FULL_NS;
    }
    if (st == ST_DENIED) {
        c->forecast.denied_until_ns = loop_now_ns() + DENIED_NS;
    }
}

struct kv_forecast client_forecast(struct kv *kv, struct bytes key)
{
    const struct client *c = container_of(kv, struct client, kv);
    struct kv_forecast f = kv_forecast_read(
        client_is_native(c) ? buf_bytes(&c->forecast.encoded) : BYTES_NONE,
        key);
    const bool has_user = c->credentials.user != NULL || c->options.tls != NULL;
    f.may_be_full |= loop_now_ns() < c->forecast.full_until_ns;
    if (!f.is_known) {
        f.may_be_denied = (has_user && !c->forecast.has_written) ||
                          loop_now_ns() < c->forecast.denied_until_ns;
    }
    return f;
}
