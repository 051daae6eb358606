#include "api/auth/ticket.h"

#include <stdlib.h>

#include "api/auth/internal.h"
#include "lib/base/hash/sha256.h"
#include "lib/base/text.h"
#include "lib/kv/lock_ticket.h"
#include "lib/kv/locks.h"

int64_t api_ticket_lease(struct api *a, const struct grpc_call *grpc)
{
    const struct bytes start = bytes_of(KV_LOCK_TICKET_START);
    const struct bytes token =
        grpc != NULL ? grpc_call_metadata(grpc, "token") : BYTES_NONE;
    scoped_buf id = {0}, ticket = {0};
    struct auth_facts facts;
    uint8_t sent[SHA256_SIZE], right[SHA256_SIZE];
    if (a->auth == NULL || !bytes_starts_with(token, start)) {
        return 0;
    }
    buf_append(&id, bytes_after(token, start.size));
    const int64_t lease = (int64_t)strtoull(buf_text(&id), NULL, 16);
    auth_facts(a->auth->auth, bytes_of(KV_LOCK_TICKET_USER), &facts);
    if (!facts.enabled || !kv_lock_ticket(facts.secret, lease, &ticket)) {
        return 0;
    }
    /* The time that a comparison of digests takes reveals nothing. */
    sha256(token, sent);
    sha256(buf_bytes(&ticket), right);
    return memcmp(sent, right, SHA256_SIZE) == 0 ? lease : 0;
}

static bool is_existence_test(const struct kv_compare *c)
{
    return keys_single(&c->keys) && c->target == KV_COMPARE_MOD &&
           c->result == KV_COMPARE_GREATER && c->number == 0;
}

static bool changes_only(const struct kv_op *op, struct bytes key,
                         int64_t lease)
{
    if (op->type == KV_OP_DELETE_RANGE) {
        return keys_single(&op->delete_range.keys) &&
               bytes_equal(op->delete_range.keys.key, key) &&
               !op->delete_range.prev_kv;
    }
    return op->type == KV_OP_PUT && bytes_equal(op->put.key, key) &&
           op->put.lease == lease && !op->put.prev_kv && !op->put.set_attrs;
}

bool api_ticket_covers_txn(struct api *a, const struct grpc_call *grpc,
                           const struct kv_txn_spec *t)
{
    uint64_t file;
    int64_t lease;
    if (t->compares_count != 1 || t->success_count != 1 ||
        t->failure_count != 0 || !is_existence_test(t->compares)) {
        return false;
    }
    const struct bytes key = t->compares->keys.key;
    return kv_lock_key_read(key, &file, &lease) &&
           changes_only(t->success, key, lease) && lease != 0 &&
           lease == api_ticket_lease(a, grpc);
}
