#include "api/http/txn_json.h"

#include <stdlib.h>

#include "api/http/json.h"
#include "api/internal.h"
#include "lib/proto/kv_request.h"
#include "lib/proto/kv_response.h"
#include "lib/proto/rpc.pb-c.h"

struct parsed_txn {
    struct buf message;
    struct kv_request_memory memory;
};

enum status txn_json_read(struct bytes json, struct kv_txn_spec *ret,
                          void **ret_memory, struct fault *reterr)
{
    struct parsed_txn *r = xcalloc(1, sizeof *r);
    enum status st = json_read(&json, &etcdserverpb__txn_request__descriptor,
                               &r->message, reterr);
    if (st == ST_OK) {
        /* The number of operations need not be limited strictly here, because
         * the member enforces its own limit. */
        st = kv_request_txn(buf_bytes(&r->message), KV_REQUEST_NESTED_MAX, ret,
                            &r->memory, reterr);
    }
    if (st == ST_OK) {
        const struct api_error e = api_check_txn(ret, KV_REQUEST_NESTED_MAX);
        if (e.code != GRPC_OK) {
            st = fault_set(reterr, ST_INVALID, "%s", e.text);
        }
    }
    if (st != ST_OK) {
        txn_json_free(r);
        return st;
    }
    *ret_memory = r;
    return ST_OK;
}

void txn_json_free(void *memory)
{
    struct parsed_txn *r = memory;
    kv_request_memory_fini(&r->memory);
    buf_fini(&r->message);
    free(r);
}

void txn_json_write(struct buf *to, const struct kv_header *header,
                    const struct kv_txn_result *result)
{
    struct buf message = {.size = 0};
    kv_response_txn(&message, header, result);
    json_write(to, &etcdserverpb__txn_response__descriptor,
               buf_bytes(&message));
    buf_append_byte(to, '\n');
    buf_fini(&message);
}
