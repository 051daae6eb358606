/* Requests of one step: a range, a transaction, a compaction. */

#include "client/internal.h"
#include "client/message.h"
#include "lib/proto/extension.h"

static struct client *client_of(struct kv *kv)
{
    return container_of(kv, struct client, kv);
}

/* --- ranges --- */

static struct kv_range *range_of(const struct client_request *r)
{
    return container_of(r->kv, struct kv_range, call);
}

static void write_range(struct client_request *r, struct buf *to)
{
    message_write_range(to, &range_of(r)->spec, r->client->facts.plain);
    extension_add_lease(to, &range_of(r)->lease);
    if (range_of(r)->spec.count_only) {
        forecast_request(r->client, to);
    }
}

static enum status read_range(struct client_request *r)
{
    struct kv_range *range = range_of(r);
    extension_read_grant(buf_bytes(&r->reply), &range->lease);
    if (range->spec.count_only) {
        forecast_read(r->client, buf_bytes(&r->reply));
    }
    return message_read_range(&r->arena, buf_bytes(&r->reply), &range->spec,
                              &range->result);
}

static const struct client_step range_step = {"/etcdserverpb.KV/Range",
                                              write_range, read_range};

void client_range(struct kv *kv, struct kv_range *range)
{
    struct client_request *r = request_new(client_of(kv), &range->call);
    range->result = (struct kv_range_result){0};
    r->needs_quorum = !range->spec.serializable;
    r->first_step = value_step(r->client, &range->spec);
    if (range->spec.grouped && r->first_step == NULL) {
        scan_begin_range(r, range);
    } else {
        r->step = r->first_step != NULL ? r->first_step : &range_step;
        r->is_newest = !range->spec.serializable;
    }
    request_go(r);
}

/* --- transactions --- */

static struct kv_txn *txn_of(const struct client_request *r)
{
    return container_of(r->kv, struct kv_txn, call);
}

static void write_txn(struct client_request *r, struct buf *to)
{
    const struct kv_txn_spec *spec = &txn_of(r)->spec;
    message_write_txn(to, spec, message_txn_is_read(spec),
                      r->client->facts.plain);
    wire_add_number(to, EXTENSION_LEASE_HOLDER, txn_of(r)->holder);
    wire_add_number(to, EXTENSION_PROBE_BYTES, txn_of(r)->probe_bytes);
    forecast_request(r->client, to);
    extension_add_write_id(to, &txn_of(r)->id);
}

static enum status read_txn(struct client_request *r)
{
    struct kv_txn *txn = txn_of(r);
    forecast_read(r->client, buf_bytes(&r->reply));
    return message_read_txn(&r->arena, buf_bytes(&r->reply), &txn->spec,
                            &txn->result);
}

static const struct client_step txn_step = {"/etcdserverpb.KV/Txn", write_txn,
                                            read_txn};

static void write_large_txn(struct client_request *r, struct buf *to)
{
    const struct kv_put *append = message_txn_append(&txn_of(r)->spec);
    write_txn(r, to);
    r->client->facts.used_bytes += to->size; /* until the next status */
    if (append != NULL) {
        const int64_t base =
            append->ranges.size > 0 ? -append->behind : append->behind;
        wire_add_number(to, EXTENSION_BEHIND, (uint64_t)base);
        wire_add_bytes(to, EXTENSION_PATCH, append->ranges);
        wire_add_number(to, EXTENSION_BEHIND_SIZE, append->behind_size);
    }
}

/* A server that would take an append for the whole value lacks this method. */
static const struct client_step large_txn_step = {"/keelfspb.Mount/Txn",
                                                  write_large_txn, read_txn};

void client_txn(struct kv *kv, struct kv_txn *txn)
{
    struct client_request *r = request_new(client_of(kv), &txn->call);
    txn->result = (struct kv_txn_result){0};
    r->step = value_txn_step(r->client, &txn->spec);
    if (r->step != NULL) {
        request_go(r);
        return;
    }
    if (message_txn_is_read(&txn->spec) &&
        scan_is_needed(txn->spec.success, txn->spec.success_count)) {
        scan_begin_txn(r, txn);
        request_go(r);
        return;
    }
    const enum status st =
        message_check_txn(&txn->spec, 1, r->client->facts.plain);
    if (st != ST_OK) {
        request_end(r, st);
        return;
    }
    const bool is_large = (txn->large && client_is_native(r->client)) ||
                          message_txn_append(&txn->spec) != NULL;
    r->step = is_large ? &large_txn_step : &txn_step;
    r->is_write = r->is_once = message_txn_writes(&txn->spec);
    r->is_once &= !txn->is_probe; /* a probe changes nothing */
    request_go(r);
}

/* --- compaction --- */

static void write_compact(struct client_request *r, struct buf *to)
{
    wire_add_number(
        to, 1,
        (uint64_t)container_of(r->kv, struct kv_compact, call)->revision);
}

static enum status read_compact(struct client_request *r)
{
    (void)r; /* a header, which was read */
    return ST_OK;
}

static const struct client_step compact_step = {"/etcdserverpb.KV/Compact",
                                                write_compact, read_compact};

void client_compact(struct kv *kv, struct kv_compact *compact)
{
    struct client_request *r = request_new(client_of(kv), &compact->call);
    r->step = &compact_step;
    r->is_once = true;
    request_go(r);
}
