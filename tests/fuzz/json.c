/* JSON requests; the first byte selects the message type. A parsed message must
 * survive being formatted and parsed again. */

#include "api/http/json.h"
#include "lib/base/must.h"
#include "lib/proto/rpc.pb-c.h"
#include "tests/fuzz/fuzz.h"

static const ProtobufCMessageDescriptor *const types[] = {
    &etcdserverpb__txn_request__descriptor,
    &etcdserverpb__watch_request__descriptor,
    &etcdserverpb__member_add_request__descriptor,
    &etcdserverpb__auth_role_grant_permission_request__descriptor,
    &etcdserverpb__hash_kvresponse__descriptor};

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct fuzz_input in = {{data, size}};
    const ProtobufCMessageDescriptor *type =
        types[fuzz_byte(&in) % count_of(types)];
    struct buf once = {0}, text = {0}, twice = {0};
    struct fault fault;
    while (json_read(&in.left, type, &once, &fault) == ST_OK) {
        buf_clear(&text);
        json_write(&text, type, buf_bytes(&once));
        struct bytes again = buf_bytes(&text);
        buf_clear(&twice);
        must(json_read(&again, type, &twice, &fault) == ST_OK);
        must(again.size == 0);
        buf_clear(&once);
        json_write(&once, type, buf_bytes(&twice));
        must(bytes_equal(buf_bytes(&once), buf_bytes(&text)));
        buf_clear(&once);
    }
    buf_fini(&once);
    buf_fini(&text);
    buf_fini(&twice);
    return 0;
}

bool fuzz_seed(size_t n, struct buf *to)
{
    static const char *const seeds[] = {
        "\x64{\"compare\":[{\"target\":\"VERSION\",\"version\":\"0\",\"key\":"
        "\"Zm9v\"}],\"success\":[{\"requestPut\":{\"key\":\"Zm9v\",\"value\":"
        "\"YmFy\",\"lease\":-1e3}},{\"request_txn\":{}}]}",
        "\x65{\"create_request\":{\"key\":\"Zm9v\",\"filters\":[\"NOPUT\",1]}}"
        "{\"cancelRequest\":{\"watch_id\":\"7\"}} {\"progress_request\":{}}",
        "\x66{\"peerURLs\":[\"http://a\\u00e9\\n:1\"],\"isLearner\":true}",
        "\x67{\"name\":\"r\",\"perm\":{\"permType\":\"WRITE\",\"key\":\"AP_-\"}"
        "}",
        "\x68{\"header\":{\"cluster_id\":\"18446744073709551615\"},\"hash\":5}",
    };
    if (n >= count_of(seeds)) {
        return false;
    }
    buf_append(to, bytes_of(seeds[n]));
    return true;
}
