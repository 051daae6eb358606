/* What does not depend on state: errors to the letter, methods, URLs. */

#include "api/internal.h"
#include "lib/proto/extension.h"
#include "lib/proto/wire.h"
#include "tests/api/rig.h"

/* etcd-surface 1.3; clients match on the text. */
TEST(table, errors_are_etcds_to_the_letter)
{
    static const struct {
        struct api_error (*of)(enum status);
        enum status st;
        int code;
        const char *text;
    } cases[] = {
        {api_error_of, ST_COMPACTED, 11,
         "etcdserver: mvcc: required revision has been compacted"},
        {api_error_of, ST_FUTURE_REVISION, 11,
         "etcdserver: mvcc: required revision is a future revision"},
        {api_error_of, ST_LEASE_EXISTS, 9, "etcdserver: lease already exists"},
        {api_error_of, ST_LEASE_TTL_TOO_LARGE, 11,
         "etcdserver: too large lease TTL"},
        {api_error_of, ST_DUPLICATE_KEY, 3,
         "etcdserver: duplicate key given in txn request"},
        {api_error_of, ST_MEMBER_NOT_FOUND, 5, "etcdserver: member not found"},
        {api_error_of, ST_MEMBER_BAD_URLS, 3,
         "etcdserver: given member URLs are invalid"},
        {api_error_of, ST_NOT_LEADER, 9, "etcdserver: not leader"},
        {api_error_of, ST_CORRUPT, 15, "etcdserver: corrupt cluster"},
        {api_error_of, ST_DENIED, 7, "etcdserver: permission denied"},
        {api_error_of, ST_USER_EMPTY, 3, "etcdserver: user name is empty"},
        {api_error_of, ST_USER_EXISTS, 9,
         "etcdserver: user name already exists"},
        {api_error_of, ST_USER_NOT_FOUND, 9, "etcdserver: user name not found"},
        {api_error_of, ST_ROLE_EMPTY, 3, "etcdserver: role name is empty"},
        {api_error_of, ST_ROLE_EXISTS, 9,
         "etcdserver: role name already exists"},
        {api_error_of, ST_ROLE_NOT_FOUND, 9, "etcdserver: role name not found"},
        {api_error_of, ST_ROLE_NOT_GRANTED, 9,
         "etcdserver: role is not granted to the user"},
        {api_error_of, ST_PERMISSION_NOT_GRANTED, 9,
         "etcdserver: permission is not granted to the role"},
        {api_error_of, ST_NO_ROOT_USER, 9,
         "etcdserver: root user does not exist"},
        {api_error_of, ST_NO_ROOT_ROLE, 9,
         "etcdserver: root user does not have root role"},
        {api_error_of, ST_AUTH_NOT_ENABLED, 9,
         "etcdserver: authentication is not enabled"},
        {api_error_of, ST_AUTH_FAILED, 3,
         "etcdserver: authentication failed, invalid user ID or password"},
        {api_error_of, ST_AUTH_MANAGEMENT, 3,
         "etcdserver: invalid auth management"},
        {api_error_of, ST_AUTH_OLD_REVISION, 3,
         "etcdserver: revision of auth store is old"},
        {api_error_of, ST_AUTH_TOKEN, 16, "etcdserver: invalid auth token"},
    };
    for (size_t i = 0; i < count_of(cases); i++) {
        const struct api_error e = cases[i].of(cases[i].st);
        EXPECT_INT(e.code, cases[i].code);
        EXPECT_TEXT(e.text, cases[i].text);
    }
    EXPECT_INT(API_NO_PERMISSION_GIVEN.code, 3);
    EXPECT_TEXT(API_NO_PERMISSION_GIVEN.text,
                "etcdserver: permission not given");
    EXPECT_TEXT(API_NO_DOWNGRADE.text, "etcdserver: no inflight downgrade job");
}

/* etcd-surface 1.1: 49 rpcs, and two of health; and thirteen of our own. */
TEST(table, every_rpc_has_a_row_and_one_way_to_run)
{
    EXPECT_INT(api_rpcs_count, 64);
    for (size_t i = 0; i < api_rpcs_count; i++) {
        const struct api_rpc *r = &api_rpcs[i];
        EXPECT_INT(r->path[0], '/');
        EXPECT((r->run == NULL) != (r->begin == NULL));
        EXPECT(r->access != API_ACCESS_NOBODY);
        EXPECT_INT(r->client_streams, r->begin != NULL);
        for (size_t j = 0; j < i; j++) {
            EXPECT(strcmp(r->path, api_rpcs[j].path) != 0);
        }
    }
}

TEST(table, every_rpc_has_a_rule_for_the_access_log)
{
    for (size_t i = 0; i < api_rpcs_count; i++) {
        const struct api_rpc *r = &api_rpcs[i];
        EXPECT(r->log != API_LOG_UNSET);
        EXPECT(r->access != API_ACCESS_ROOT || r->log == API_LOG_CHANGE);
        EXPECT_INT(r->log == API_LOG_QUIET,
                   r->begin == api_keepalive_begin || r->run == api_beats ||
                       r->run == api_pulse ||
                       strstr(r->path, ".Health/") != NULL);
    }
}

TEST(table, peer_urls_are_as_etcd_takes_them)
{
    static const struct {
        const char *url;
        bool good;
    } cases[] = {
        {"http://127.0.0.1:2380", true},
        {"https://host:1", true},
        {"http://[::1]:2380", true},
        {"unix://localhost:1", true},
        {"http://:2380", true},
        {"", false},
        {"127.0.0.1:2380", false},
        {"http://127.0.0.1", false},
        {"http://127.0.0.1:2380/", false},
        {"http://127.0.0.1:x", false},
        {"http://::1:2380", false},
        {"ftp://127.0.0.1:2380", false},
        {"http://a b:1", false},
        {"http://", false},
        {"unix://", false},
    };
    for (size_t i = 0; i < count_of(cases); i++) {
        EXPECT_INT(api_url_is_peer(bytes_of(cases[i].url)), cases[i].good);
    }
}

/* A request of our own has no schema that checks it: what is not quite one must
 * be refused before anything is asked of the cluster. */
TEST(table, changes_of_members_that_are_none_are_refused)
{
    static const struct {
        const char *bytes;
        size_t size;
        int code;
    } cases[] = {
        {"", 0, 3},                                 /* nothing */
        {"\x0a\x04\x08\x02\x10\x07", 6, 12},        /* remove 7: it is asked */
        {"\x0a\x02\x08\x01", 4, 3},                 /* add without URLs */
        {"\x0a\x05\x08\x01\x1a\x01x", 7, 3},        /* add at "x" */
        {"\x0a\x02\x08\x04", 4, 3},                 /* no such operation */
        {"\x0a\x02\x10\x07", 4, 3},                 /* none at all */
        {"\x0a\x09\x08\x02\x10\x07", 6, 3},         /* cut off */
        {"\x12\x04\x08\x02\x10\x07", 6, 3},         /* another field */
        {"\x0a\x0b\x08\x02\x1a\x07http://", 13, 3}, /* remove with a URL */
    };
    for (size_t i = 0; i < count_of(cases); i++) {
        struct rig r;
        struct grpc_call c = {0};
        rig_begin(&r);
        call_begin(&c, "/keelfspb.Cluster/MemberChange");
        call_bytes(
            &c, (struct bytes){(const uint8_t *)cases[i].bytes, cases[i].size});
        call_half_close(&c);
        EXPECT(c.finished);
        EXPECT_INT(c.code, cases[i].code);
        call_fini(&c);
        rig_end(&r);
    }
}

static bool peek_ten_bytes(struct kv *kv, struct bytes key, struct kv_item *ret)
{
    (void)kv;
    (void)key;
    *ret = (struct kv_item){.mod_revision = 5, .value_size = 10};
    return true;
}

/* The node trusts the caller of an append. */
TEST(table, an_append_is_checked_before_the_store_gets_it)
{
#define COMPARE "\x0a\x07\x10\x02\x1a\x01k\x30\x05" /* mod(k) == 5 */
#define PUT     "\x12\x08\x12\x06\x0a\x01k\x12\x01v"
    static const struct {
        const char *txn;
        int64_t base;
        uint64_t size, value_max;
        enum status st;
        const char *ranges;
    } cases[] = {
        {COMPARE PUT, -5, 10, 11, ST_OK, "\1\1\12"},
        {COMPARE PUT, -5, 10, 10, ST_TOO_LARGE, "\1\1\12"},
        {COMPARE PUT, 5, 10, 99, ST_INVALID, "\1\1\12"},
        {COMPARE PUT, 0, 10, 99, ST_INVALID, "\1\1\12"},
        {COMPARE PUT, -5, 1, 99, ST_INVALID, "\1\1\12"},
        {COMPARE PUT, -5, 10, 99, ST_INVALID, "\2\1\12"},
        {PUT, -5, 10, 99, ST_INVALID, "\1\1\12"},
        {COMPARE PUT, 5, 10, 11, ST_OK, ""},
        {COMPARE PUT, 5, 10, 10, ST_TOO_LARGE, ""},
        {COMPARE PUT, 5, 11, 99, ST_INVALID, ""},
        {COMPARE PUT, 4, 10, 99, ST_INVALID, ""},
        {COMPARE PUT, -1, 10, 99, ST_INVALID, ""},
        {COMPARE, 5, 10, 99, ST_INVALID, ""},
        {PUT, 5, 10, 99, ST_INVALID, ""},
    };
    for (size_t i = 0; i < count_of(cases); i++) {
        struct rig r;
        struct grpc_call c = {0};
        struct buf request = {0};
        rig_begin(&r);
        struct kv_ops ops = *r.kv.ops;
        ops.peek = peek_ten_bytes;
        r.kv.ops = &ops;
        r.status.behind_min = 1;
        r.status.patches = true;
        r.status.value_bytes_max = cases[i].value_max;
        buf_append(&request, bytes_of(cases[i].txn));
        wire_add_number(&request, EXTENSION_BEHIND, (uint64_t)cases[i].base);
        wire_add_number(&request, EXTENSION_BEHIND_SIZE, cases[i].size);
        wire_add_bytes(&request, EXTENSION_PATCH, bytes_of(cases[i].ranges));
        call_begin(&c, "/keelfspb.Mount/Txn");
        call_bytes(&c, buf_bytes(&request));
        struct kv_call *call = rig_take(&r);
        EXPECT_INT(call != NULL, cases[i].st == ST_OK);
        if (call != NULL) {
            const struct kv_txn *txn = container_of(call, struct kv_txn, call);
            EXPECT_INT(txn->spec.success[0].put.behind, 5);
            EXPECT_INT(txn->spec.success[0].put.behind_size, 10);
            EXPECT_BYTES(txn->spec.success[0].put.ranges,
                         bytes_of(cases[i].ranges));
            rig_done(&r, call, ST_DENIED);
        } else {
            EXPECT_TEXT(c.text, status_text(cases[i].st));
        }
        buf_fini(&request);
        call_fini(&c);
        rig_end(&r);
    }
}
