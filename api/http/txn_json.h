/* Converts a transaction and its response from and to the JSON of /v3/kv/txn,
 * for callers that run the transaction without the API. */
#ifndef API_HTTP_TXN_JSON_H
#define API_HTTP_TXN_JSON_H

#include "lib/base/buf.h"
#include "lib/base/fault.h"
#include "lib/kv/types.h"

/* *ret points into *ret_memory, which is set only on success.
 *   ST_INVALID  the JSON is not a transaction, or fails etcd's static checks
 *   ST_TOO_LARGE, ST_TOO_MANY_OPS */
enum status txn_json_read(struct bytes json, struct kv_txn_spec *ret,
                          void **ret_memory, struct fault *reterr) MUST_USE;
void txn_json_free(void *memory);

/* Appends the response as one line of JSON. */
void txn_json_write(struct buf *to, const struct kv_header *header,
                    const struct kv_txn_result *result);

#endif
