/* Gives transactions their write IDs (lib/kv/write_id.h), which make it safe to
 * retry them on another member. */

#include <sys/random.h>

#include "client/internal.h"
#include "lib/kv/edit.h"

void client_retry_writes(struct client *c)
{
    if (c->writer.id == 0) {
        uint64_t id = 0;
        must(getrandom(&id, sizeof id, 0) == sizeof id);
        kv_writer_init(&c->writer, id | 1);
    }
}

bool write_ids_work(const struct client *c)
{
    return c->writer.id != 0 && c->facts.edits && client_is_native(c);
}

/* A receipt holds no values, so the store could not repeat such a response. */
static bool returns_values(const struct kv_txn_spec *txn)
{
    for (size_t i = 0; i < txn->success_count + txn->failure_count; i++) {
        const struct kv_op *op = i < txn->success_count
                                     ? &txn->success[i]
                                     : &txn->failure[i - txn->success_count];
        if (op->type == KV_OP_RANGE ||
            (op->type == KV_OP_PUT && op->put.prev_kv) ||
            (op->type == KV_OP_DELETE_RANGE && op->delete_range.prev_kv) ||
            (op->type == KV_OP_TXN && returns_values(op->txn))) {
            return true;
        }
    }
    return false;
}

bool write_id_prepare(struct client_request *r)
{
    struct client *c = r->client;
    struct kv_txn *txn = container_of(r->kv, struct kv_txn, call);
    if (r->tried) {
        return write_ids_work(c);
    }
    kv_writer_end(&c->writer, &r->identified, ST_NO_LEADER);
    txn->id = (struct kv_write_id){.writer = 0};
    if (write_ids_work(c) && !returns_values(&txn->spec)) {
        txn->id = kv_writer_begin(&c->writer, &r->identified, c->seen);
    }
    return request_has_id(r) || kv_txn_edit(&txn->spec) == NULL;
}

bool write_id_was_refused(struct client_request *r, enum status st)
{
    if (!request_has_id(r) ||
        (st != ST_OLD_MEMBER && (st != ST_COMPACTED || r->tried))) {
        return false;
    }
    /* The status has the current revision, and shows whether IDs are supported.
     */
    member_refresh(r->client);
    return true;
}
