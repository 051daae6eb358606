/* Identifying callers by token and certificate when authentication is
 * enabled. */

#include "lib/base/must.h"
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

static void begin(struct rig *r)
{
    static const struct auth_ops ops = {.facts = facts, .listen = listen_not};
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
