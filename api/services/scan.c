/* KV.Range with `scan` (lib/proto/extension.h): lists the keys whose names
 * contain a given text, without their values. One request examines a bounded
 * number of slices (batches of consecutive keys) and reports where the next
 * request continues, so its cost does not depend on the size of the range. The
 * keystore authorizes each slice as a range. */

#include <stdlib.h>
#include <string.h>

#include "api/response_share.h"
#include "api/services/slices.h"
#include "lib/proto/extension.h"
#include "lib/proto/kv_response.h"
#include "lib/proto/wire.h"

#define SLICES_MAX 32
/* The limit on a response's bytes. The last key may exceed it. */
#define RESPONSE_MAX (512 << 10)

struct scan {
    struct api_slices slices;
    struct buf text, key; /* the search text and current key, in lower case */
    struct buf items, extras; /* the encoded keys and their metadata */
    int64_t limit, matches, examined;
    unsigned slices_read;
};

static void scan_free(void *own)
{
    struct scan *s = own;
    api_slices_fini(&s->slices);
    buf_fini(&s->text);
    buf_fini(&s->key);
    buf_fini(&s->items);
    buf_fini(&s->extras);
    free(s);
}

static void set_lower_case(struct buf *to, struct bytes from)
{
    buf_clear(to);
    buf_append(to, from);
    for (size_t i = 0; i < to->size; i++) {
        const uint8_t c = to->data[i];
        to->data[i] = c >= 'A' && c <= 'Z' ? (uint8_t)(c - 'A' + 'a') : c;
    }
}

static bool matches(struct scan *s, struct bytes key)
{
    if (s->text.size == 0 || key.size < s->text.size) {
        return s->text.size == 0;
    }
    set_lower_case(&s->key, key);
    return memmem(s->key.data, s->key.size, s->text.data, s->text.size) != NULL;
}

static bool is_full(const struct scan *s)
{
    return (s->limit > 0 && s->matches == s->limit) ||
           s->items.size + s->extras.size >= RESPONSE_MAX;
}

/* `next` is the key at which the scan continues. It is empty at the end of the
 * range. */
static void respond(struct api_call *c, struct scan *s, struct bytes next)
{
    struct buf *b = api_begin(c);
    kv_response_header(b, &s->slices.header);
    buf_append(b, buf_bytes(&s->items));
    kv_response_range(
        b, NULL,
        &(struct kv_range_result){.more = next.size > 0, .count = s->examined});
    buf_append(b, buf_bytes(&s->extras));
    wire_add_bytes(b, EXTENSION_SCAN, next);
    api_send_end(c);
}

static void slice_done(struct kv_call *call)
{
    struct api_call *c = container_of(call, struct api_call, range.call);
    if (!api_call_returned(c)) {
        return;
    }
    struct scan *s = c->own;
    if (call->status == ST_COMPACTED && s->slices_read > 0) {
        respond(c, s, buf_bytes(&s->slices.next));
        return;
    }
    if (call->status != ST_OK) {
        api_fail_status(c, call->status);
        return;
    }
    if (!api_share_takes_range(c)) {
        return;
    }
    struct kv_range_result *r = &c->range.result;
    const bool last = api_slices_take(&s->slices, r, &call->header);
    for (size_t i = 0; i < r->items_count; i++) {
        const struct kv_item *item = &r->items[i];
        if (matches(s, item->key)) {
            if (is_full(s)) {
                respond(c, s, item->key);
                return;
            }
            s->matches++;
            kv_response_range(
                &s->items, NULL,
                &(struct kv_range_result){.items = item, .items_count = 1});
            extension_add_items(&s->extras, item, c->extended ? 1 : 0);
        }
        s->examined++;
    }
    if (last || ++s->slices_read == SLICES_MAX) {
        respond(c, s, buf_bytes(&s->slices.next));
    } else {
        api_slices_ask(c, &s->slices, slice_done);
    }
}

void api_scan(struct api_call *c, const struct kv_range_spec *spec,
              struct bytes text)
{
    struct scan *s = xcalloc(1, sizeof *s);
    c->own = s;
    c->free_own = scan_free;
    s->limit = spec->limit;
    s->slices.asked = (struct kv_range_spec){.keys = spec->keys,
                                             .revision = spec->revision,
                                             .serializable = spec->serializable,
                                             .keys_only = true};
    set_lower_case(&s->text, text);
    api_slices_ask(c, &s->slices, slice_done);
}
