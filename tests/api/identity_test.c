/* Identifying callers by token and certificate when authentication is
 * enabled. */

#include "lib/base/must.h"
#include "lib/kv/role_keys.h"
#include "lib/proto/rpc.pb-c.h"
#include "tests/api/rig.h"

#define CALLS      80
#define VALUE_SIZE ((size_t)1 << 20)

static void facts(struct auth *a, struct bytes user, struct auth_facts *ret)
{
    (void)a;
    (void)user;
    *ret = (struct auth_facts){.enabled = true, .revision = 1, .applied = 10};
}

static void listen_not(struct auth *a, struct auth_listener *l)
{
    (void)a;
    list_init(&l->link); /* nobody logs in */
}

static enum status allow_all(struct auth *, const struct kv_caller *,
                             enum auth_access, const struct kv_keys *)
{
    return ST_OK;
}

static void begin(struct rig *r)
{
    static const struct auth_ops ops = {
        .facts = facts, .allows = allow_all, .listen = listen_not};
    static struct auth auth = {&ops};
    rig_begin(r);
    api_use_auth(r->api, &auth, &(struct api_auth_options){.ttl_s = 300});
}

/* Refuses the calls that reached the keystore, and returns their number. */
static size_t refuse_all(struct rig *r)
{
    size_t count = 0;
    struct kv_call *call;
    while ((call = rig_take(r)) != NULL) {
        EXPECT(call->caller->auth_revision == KV_CALLER_UNKNOWN);
        rig_done(r, call, ST_AUTH_TOKEN);
        count++;
    }
    return count;
}

/* The token may be forged, so the memory of requests that wait for its login is
 * limited. */
TEST(identity, what_waits_for_a_login_is_bounded)
{
    static uint8_t value[VALUE_SIZE];
    struct rig r;
    struct grpc_call calls[CALLS] = {{0}};
    Etcdserverpb__PutRequest q = ETCDSERVERPB__PUT_REQUEST__INIT;
    q.key = (ProtobufCBinaryData){1, value};
    q.value = (ProtobufCBinaryData){sizeof value, value};
    begin(&r);
    for (size_t i = 0; i < CALLS; i++) {
        calls[i].token = "madeup.11";
        call_ask(&calls[i], "/etcdserverpb.KV/Put", &q);
    }
    const size_t at_once = refuse_all(&r);
    EXPECT_INT(at_once, CALLS - 63); /* 64 MiB, and each has a frame */
    call_reset(&calls[0]);
    call_ask(&calls[CALLS - 1], "/etcdserverpb.KV/Put", &q);
    EXPECT_INT(refuse_all(&r), 0); /* the memory is available again */
    rig_pass(5001);
    EXPECT_INT(refuse_all(&r), 63);
    for (size_t i = 0; i < CALLS; i++) {
        call_fini(&calls[i]);
    }
    rig_end(&r);
}

/* Clients log in again when their token has expired. Falling back to the
 * certificate's user would let them continue with other permissions. */
TEST(identity, a_certificate_counts_only_without_a_token)
{
    static const struct {
        const char *token, *user;
        uint64_t revision;
    } rows[] = {{NULL, "web", 1}, {"expired.1", "", KV_CALLER_UNKNOWN}};
    struct rig r;
    uint8_t key[] = "a";
    Etcdserverpb__PutRequest q = ETCDSERVERPB__PUT_REQUEST__INIT;
    q.key = (ProtobufCBinaryData){1, key};
    begin(&r);
    for (size_t i = 0; i < count_of(rows); i++) {
        struct grpc_call c = {.token = rows[i].token, .name = "web"};
        call_ask(&c, "/etcdserverpb.KV/Put", &q);
        struct kv_call *call = rig_take(&r);
        EXPECT(call != NULL);
        EXPECT_BYTES(call->caller->user, bytes_of(rows[i].user));
        EXPECT(call->caller->auth_revision == rows[i].revision);
        rig_done(&r, call, ST_AUTH_TOKEN);
        call_fini(&c);
    }
    rig_end(&r);
}

/* A file of mode 0640 that another member has created at revision 7. */
static bool peek_file(struct kv *, struct bytes, struct kv_item *ret)
{
    static const uint8_t attrs[] = {1, 2, 2, 0xa0, 0x03};
    *ret = (struct kv_item){.create_revision = 7,
                            .mod_revision = 7,
                            .attrs = {attrs, sizeof attrs}};
    return true;
}

/* Takes a put that depends on this revision, and marks a file of this mode. */
static struct kv_txn *take_marked_put(struct rig *r, int64_t revision,
                                      uint32_t mode)
{
    struct kv_call *call = rig_take(r);
    EXPECT(call != NULL);
    struct kv_txn *txn = container_of(call, struct kv_txn, call);
    struct fs_record record;
    EXPECT_INT(txn->spec.compares_count, 1);
    EXPECT_INT(txn->spec.compares[0].number, revision);
    EXPECT(fs_record_read(txn->spec.success[0].txn->success[0].put.attrs,
                          &record));
    EXPECT_INT(role_mark_of(&record), ROLE_MARK_KEY);
    EXPECT_INT(record.mode, mode);
    return txn;
}

TEST(identity, a_roles_put_keeps_a_mode_that_its_member_had_not_seen)
{
    struct rig r;
    uint8_t key[] = "a";
    Etcdserverpb__PutRequest q = ETCDSERVERPB__PUT_REQUEST__INIT;
    q.key = (ProtobufCBinaryData){1, key};
    begin(&r);
    struct grpc_call c = {.name = "web"};
    call_ask(&c, "/etcdserverpb.KV/Put", &q);
    struct kv_txn *txn = take_marked_put(&r, 0, 0);

    struct kv_ops ops = *r.kv.ops;
    ops.peek = peek_file;
    r.kv.ops = &ops;
    txn->result = (struct kv_txn_result){.succeeded = false};
    rig_done(&r, &txn->call, ST_OK);
    EXPECT(!c.finished);
    txn = take_marked_put(&r, 7, 0640);

    const struct kv_op_result put = {.type = KV_OP_PUT};
    const struct kv_txn_result inner = {true, &put, 1};
    const struct kv_op_result nested = {.type = KV_OP_TXN, .txn = &inner};
    txn->result = (struct kv_txn_result){true, &nested, 1};
    rig_done(&r, &txn->call, ST_OK);
    EXPECT(c.finished);
    EXPECT_INT(c.code, 0);
    call_fini(&c);
    rig_end(&r);
}

/* Otherwise each contender for a mutex would repeat its transaction whenever
 * another one has created or deleted the key. */
TEST(identity, a_roles_creation_needs_no_further_comparison)
{
    struct rig r;
    uint8_t key[] = "a";
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__RequestOp op = ETCDSERVERPB__REQUEST_OP__INIT, *ops = &op;
    Etcdserverpb__Compare compare = ETCDSERVERPB__COMPARE__INIT;
    Etcdserverpb__Compare *compares = &compare;
    Etcdserverpb__TxnRequest q = ETCDSERVERPB__TXN_REQUEST__INIT;
    compare.key = put.key = (ProtobufCBinaryData){1, key}; /* version = 0 */
    op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    op.request_put = &put;
    q.n_compare = q.n_success = 1;
    q.compare = &compares;
    q.success = &ops;
    begin(&r);
    struct kv_ops with_file = *r.kv.ops;
    with_file.peek = peek_file;
    r.kv.ops = &with_file;
    struct grpc_call c = {.name = "web"};
    call_ask(&c, "/etcdserverpb.KV/Txn", &q);

    struct kv_call *call = rig_take(&r);
    EXPECT(call != NULL);
    struct kv_txn *txn = container_of(call, struct kv_txn, call);
    struct fs_record record;
    EXPECT_INT(txn->spec.success[0].type, KV_OP_PUT);
    EXPECT(fs_record_read(txn->spec.success[0].put.attrs, &record));
    EXPECT_INT(role_mark_of(&record), ROLE_MARK_KEY);
    EXPECT_INT(record.given, 0);
    txn->result = (struct kv_txn_result){.succeeded = false};
    rig_done(&r, call, ST_OK);
    EXPECT(c.finished);
    call_fini(&c);
    rig_end(&r);
}
