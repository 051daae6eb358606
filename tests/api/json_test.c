/* Messages as JSON and back, against the mapping that protobuf defines. */

#include <stdlib.h>

#include "api/http/json.h"
#include "api/http/txn_json.h"
#include "lib/proto/rpc.pb-c.h"
#include "tests/support/test.h"

#define RANGE &etcdserverpb__range_request__descriptor
#define TXN   &etcdserverpb__txn_request__descriptor
#define WATCH &etcdserverpb__watch_request__descriptor
#define GRANT &etcdserverpb__lease_grant_request__descriptor
#define ID    &etcdserverpb__member_remove_request__descriptor
#define URLS  &etcdserverpb__member_add_request__descriptor
#define HASH  &etcdserverpb__hash_response__descriptor

/* Parses the JSON into a message, and formats that as JSON again. */
static char *there_and_back(const ProtobufCMessageDescriptor *type,
                            const char *json)
{
    struct buf message = {0}, text = {0};
    struct bytes left = bytes_of(json);
    struct fault fault = {"nothing"};
    const enum status st = json_read(&left, type, &message, &fault);
    if (st == ST_OK) {
        json_write(&text, type, buf_bytes(&message));
        buf_append(&text, left);
    } else {
        buf_append(&text, bytes_of(fault.text));
    }
    buf_append_byte(&text, 0);
    buf_fini(&message);
    return (char *)text.data;
}

TEST(json, is_read_in_every_way_and_written_in_one)
{
    static const struct {
        const ProtobufCMessageDescriptor *type;
        const char *from, *to;
    } rows[] = {
        {RANGE, "{}", "{}"},
        {RANGE, "null", "{}"},
        {RANGE, " \t\r\n{ } {\"key\":", "{} {\"key\":"},
        {RANGE, "", "nothing"},
        {RANGE, " \n", "nothing"},
        {RANGE, "{\"key\":\"Zm9v\",\"range_end\":\"Zm9w\"}",
         "{\"key\":\"Zm9v\",\"range_end\":\"Zm9w\"}"},
        {RANGE, "{\"key\":\"Zm9v\",\"rangeEnd\":\"Zm9w\"}",
         "{\"key\":\"Zm9v\",\"range_end\":\"Zm9w\"}"},
        {RANGE, "{\"minModRevision\":1,\"unknown\":[{}],\"limit\":null}",
         "{\"min_mod_revision\":\"1\"}"},
        {RANGE, "{\"keys_only\":true,\"count_only\":false,\"limit\":\"0\"}",
         "{\"keys_only\":true}"},
        {RANGE, "{\"sort_order\":\"DESCEND\",\"sort_target\":2}",
         "{\"sort_order\":\"DESCEND\",\"sort_target\":\"CREATE\"}"},
        {RANGE, "{\"sort_order\":7}", "{\"sort_order\":7}"},
        /* bytes, in both alphabets */
        {RANGE, "{\"key\":\"AP_-\"}", "{\"key\":\"AP/+\"}"},
        {RANGE, "{\"key\":\"AA==\"}", "{\"key\":\"AA==\"}"},
        {RANGE, "{\"key\":\"AA\"}", "{\"key\":\"AA==\"}"},
        {RANGE, "{\"key\":\"AAA=\"}", "{\"key\":\"AAA=\"}"},
        {RANGE, "{\"key\":\"AA\\nAA\"}", "{\"key\":\"AAAA\"}"},
        {RANGE, "{\"key\":\"A\"}", "illegal base64 data at input byte 1"},
        {RANGE, "{\"key\":\"AA=\"}", "illegal base64 data at input byte 2"},
        {RANGE, "{\"key\":\"AAAA=\"}", "illegal base64 data at input byte 4"},
        {RANGE, "{\"key\":\"A*AA\"}", "illegal base64 data at input byte 1"},
        {RANGE, "{\"key\":\"AA=A\"}", "illegal base64 data at input byte 2"},
        /* numbers */
        {GRANT, "{\"TTL\":-5,\"ID\":\"-9223372036854775808\"}",
         "{\"TTL\":\"-5\",\"ID\":\"-9223372036854775808\"}"},
        {GRANT, "{\"TTL\":6e1,\"ID\":9223372036854775807}",
         "{\"TTL\":\"60\",\"ID\":\"9223372036854775807\"}"},
        {GRANT, "{\"TTL\":1.5}", "json: cannot use 1.5 as TTL"},
        {GRANT, "{\"TTL\":\"0x10\"}", "json: cannot use \"0x10\" as TTL"},
        {GRANT, "{\"TTL\":\"\"}", "json: cannot use \"\" as TTL"},
        {GRANT, "{\"TTL\":true}", "json: cannot use true as TTL"},
        {GRANT, "{\"TTL\":9223372036854775808}",
         "json: cannot use 9223372036854775808 as TTL"},
        {ID, "{\"ID\":18446744073709551615}",
         "{\"ID\":\"18446744073709551615\"}"},
        {ID, "{\"ID\":\"18446744073709551616\"}",
         "json: cannot use \"18446744073709551616\" as ID"},
        {ID, "{\"ID\":-1}", "json: cannot use -1 as ID"},
        {HASH, "{\"hash\":4294967295}", "{\"hash\":4294967295}"},
        {HASH, "{\"hash\":4294967296}", "json: cannot use 4294967296 as hash"},
        /* strings */
        {URLS, "{\"peerURLs\":[\"a\\u0001\\\"\\\\\\u00e9\",\"\"]}",
         "{\"peerURLs\":[\"a\\u0001\\\"\\\\\xc3\xa9\",\"\"]}"},
        {URLS, "{\"peerURLs\":\"a\"}", "json: cannot use \"a\" as peerURLs"},
        {URLS, "{\"peerURLs\":[null]}",
         "json: cannot use [ null ] as peerURLs"},
        /* nested messages and oneof fields */
        {WATCH, "{\"createRequest\":{\"filters\":[\"NODELETE\",0]}}",
         "{\"create_request\":{\"filters\":[\"NODELETE\",\"NOPUT\"]}}"},
        {WATCH, "{\"progress_request\":{}}", "{\"progress_request\":{}}"},
        {WATCH, "{\"progress_request\":{},\"cancel_request\":{}}",
         "json: field cancel_request is given twice, or together with a "
         "mutually exclusive field; give only one of the two"},
        {RANGE, "{\"range_end\":\"\",\"rangeEnd\":\"\"}",
         "json: field range_end is given twice, or together with a mutually "
         "exclusive field; give only one of the two"},
        {TXN,
         "{\"compare\":[{\"version\":\"0\"},{}],\"success\":[{\"requestTxn\":{"
         "\"failure\":[{\"request_put\":{\"key\":\"YQ==\"}}]}}]}",
         "{\"compare\":[{\"version\":\"0\"},{}],\"success\":[{\"request_txn\":{"
         "\"failure\":[{\"request_put\":{\"key\":\"YQ==\"}}]}}]}"},
        /* the wrong message type, or invalid JSON */
        {RANGE, "[]", "json: cannot use [] as etcdserverpb.RangeRequest"},
        {RANGE, "5", "json: cannot use 5 as etcdserverpb.RangeRequest"},
        {RANGE, "{\"key", "unexpected EOF"},
        {RANGE, "{\"key\":\"\\", "unexpected EOF"},
        {RANGE, "{", "unexpected EOF"},
    };
    for (size_t i = 0; i < count_of(rows); i++) {
        char *got = there_and_back(rows[i].type, rows[i].from);
        EXPECT_TEXT(got, rows[i].to);
        free(got);
    }
}

TEST(json, what_is_no_json_is_said_to_be_none)
{
    static const char *const rows[] = {"}",
                                       "{]",
                                       "{'key':\"\"}",
                                       "{\"key\":\"\",}",
                                       "{key:1}",
                                       "{\"key\" 1}",
                                       "x",
                                       "{\"key\":\"\x01\"}",
                                       "{\"\xff\":1}",
                                       "{\"limit\":01}",
                                       "{/**/}",
                                       "\"a\"",
                                       "{\"limit\":NaN}"};
    for (size_t i = 0; i < count_of(rows); i++) {
        struct buf message = {0};
        struct bytes left = bytes_of(rows[i]);
        const enum status st = json_read(&left, RANGE, &message, NULL);
        EXPECT_TEXT(st == ST_INVALID ? rows[i] : "taken", rows[i]);
        buf_fini(&message);
    }
}

/* Danger: four million brackets would build a tree of a gigabyte. */
TEST(json, has_limits)
{
    struct buf text = {0}, message = {0};
    for (int i = 0; i <= JSON_PARTS_MAX; i++) {
        buf_append(&text, bytes_of(i == 0 ? "{\"a\":[{}" : ",{}"));
    }
    struct bytes left = buf_bytes(&text);
    EXPECT_INT(json_read(&left, RANGE, &message, NULL), ST_TOO_LARGE);
    buf_clear(&text);
    for (int i = 0; i <= JSON_DEPTH_MAX; i++) {
        buf_append(&text, bytes_of("{\"success\":"));
    }
    left = buf_bytes(&text);
    EXPECT_INT(json_read(&left, TXN, &message, NULL), ST_TOO_LARGE);
    buf_fini(&text);
    buf_fini(&message);
}

/* For callers that run transactions without a connection. */
TEST(json, a_transaction_becomes_what_the_store_takes)
{
    struct kv_txn_spec t;
    struct fault fault;
    void *memory;
    EXPECT_INT(
        txn_json_read(
            bytes_of("{\"compare\":[{\"target\":\"VALUE\",\"key\":\"YQ==\","
                     "\"value\":\"MQ==\"}],\"success\":[{\"requestPut\":"
                     "{\"key\":\"YQ==\",\"value\":\"Mg==\"}}]}"),
            &t, &memory, &fault),
        ST_OK);
    EXPECT_INT(t.compares_count, 1);
    EXPECT_INT(t.compares[0].target, KV_COMPARE_VALUE);
    EXPECT_BYTES(t.compares[0].value, bytes_of("1"));
    EXPECT_INT(t.success_count, 1);
    EXPECT_BYTES(t.success[0].put.value, bytes_of("2"));
    EXPECT_INT(t.failure_count, 0);
    txn_json_free(memory);
    static const char *const wrong[][2] = {
        {"{\"compare\":7}", "json: cannot use 7 as compare"},
        {"{\"success\":[{}]}", "etcdserver: key not found"},
        {"{\"success\":[{\"request_put\":{}}]}",
         "etcdserver: key is not provided"},
    };
    for (size_t i = 0; i < count_of(wrong); i++) {
        EXPECT_INT(txn_json_read(bytes_of(wrong[i][0]), &t, &memory, &fault),
                   ST_INVALID);
        EXPECT(strstr(fault.text, wrong[i][1]) != NULL);
    }
    const struct kv_op_result put = {.type = KV_OP_PUT};
    struct buf text = {0};
    txn_json_write(&text, &(struct kv_header){.revision = 7},
                   &(struct kv_txn_result){
                       .succeeded = true, .results = &put, .results_count = 1});
    EXPECT_BYTES(buf_bytes(&text),
                 bytes_of("{\"header\":{\"revision\":\"7\"},\"succeeded\":true,"
                          "\"responses\":[{\"response_put\":{\"header\":{"
                          "\"revision\":\"7\"}}}]}\n"));
    buf_fini(&text);
}
