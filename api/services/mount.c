/* keelfspb.Mount: the requests of a remote mount that etcd's services cannot
 * carry (lib/proto/extension.h).  Mount.Txn is in kv.c. */

#include <stdlib.h>

#include "api/auth/internal.h"
#include "api/services/slices.h"
#include "lib/base/hash/crc32c.h"
#include "lib/kv/locks.h"
#include "lib/proto/extension.h"
#include "lib/proto/kv_response.h"
#include "lib/proto/wire.h"

void api_hide_lock_name(struct api *a, const struct api_identity *who,
                        struct kv_item *item)
{
    const struct kv_keys name = {.key = kv_lock_name(item->value)};
    if (name.key.size > 0 && api_auth_may_read(a, who, &name) != ST_OK) {
        item->author = BYTES_NONE;
        item->value.size -= name.key.size;
        item->value_size = item->value.size;
        item->value_sum = crc32c(0, item->value);
    }
}

static void respond(struct api_call *c, const struct kv_range_result *r)
{
    struct buf *b = api_begin(c);
    kv_response_range(b, &c->range.call.header, r);
    extension_add_items(b, r->items, r->items_count);
    wire_add_number(b, EXTENSION_OFFSET, r->value_offset);
    api_send_end(c);
}

static void read_done(struct kv_call *call)
{
    struct api_call *c = container_of(call, struct api_call, range.call);
    if (api_call_back(c)) {
        respond(c, &c->range.result);
    }
}

/* The read has checked the caller, and has brought this member up to date. */
static void time_done(struct kv_call *call)
{
    struct api_call *c = container_of(call, struct api_call, range.call);
    struct kv_range_result r = {.count = 0};
    if (!api_call_back(c)) {
        return;
    }
    const enum status st =
        kv_revision_at(c->api->kv, c->range.spec.time_ns, &r.count);
    if (st == ST_OK) {
        respond(c, &r);
    } else {
        api_fail_status(c, st);
    }
}

static void locks_done(struct kv_call *call)
{
    struct api_call *c = container_of(call, struct api_call, range.call);
    if (!api_call_back(c)) {
        return;
    }
    struct kv_range_result r = c->range.result;
    struct kv_item *items = xcalloc(r.items_count + 1, sizeof *items);
    for (size_t i = 0; i < r.items_count; i++) {
        items[i] = r.items[i];
        api_hide_lock_name(c->api, &c->identity, &items[i]);
    }
    r.items = items;
    r.more |= r.next.size > 0;
    respond(c, &r);
    free(items);
}

/* Every user may read lock records: one that is hidden could not exclude. */
static bool is_user(const struct api_call *c)
{
    struct auth_facts facts = {.is_known = false};
    if (api_auth_may_read(c->api, &c->identity, &KV_LOCKS) == ST_DENIED) {
        auth_facts(c->api->auth->auth, c->identity.caller.user, &facts);
    }
    return facts.is_known;
}

void api_mount_range(struct api_call *c, struct bytes message)
{
    struct fault fault;
    struct kv_range_spec asked;
    enum status st = kv_request_range(api_keep(c, message), &asked, &fault);
    if (st != ST_OK) {
        api_refuse(c, st, &fault);
        return;
    }
    c->range = (struct kv_range){.spec = {.keys = asked.keys,
                                          .limit = asked.limit,
                                          .revision = asked.revision,
                                          .serializable = asked.serializable,
                                          .count_bounded = true}};
    struct kv_range_spec *spec = &c->range.spec;
    const bool is_page =
        asked.keys_only && asked.limit > 0 && asked.limit <= EXTENSION_PAGE_MAX;
    if (kv_are_locks(&spec->keys)) {
        api_slices_bound(spec, true);
        spec->slice_keys = 0; /* the client continues after the last item */
        c->is_authorized = is_user(c);
        api_submit_range(c, locks_done);
    } else if (spec->keys.key.size > 0 &&
               (keys_single(&spec->keys) || is_page)) {
        spec->keys_only = asked.keys_only;
        extension_read_mount(message, spec);
        api_submit_range(c, spec->time_ns != 0 ? time_done : read_done);
    } else {
        api_fail(c, (struct api_error){
                        GRPC_INVALID_ARGUMENT,
                        "keelfs: Mount.Range reads one key, a page of keys or "
                        "lock records: use KV.Range"});
    }
}
