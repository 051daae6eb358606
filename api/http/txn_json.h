/* A transaction and its answer in the JSON of /v3/kv/txn, for who carries it
 * out without the API. */
#ifndef API_HTTP_TXN_JSON_H
#define API_HTTP_TXN_JSON_H

#include "lib/base/buf.h"
#include "lib/base/fault.h"
#include "lib/kv/types.h"

/* *ret borrows from *ret_memory, which is set on success alone.
 *   ST_INVALID       it is none, or one that etcd refuses without looking at
 *                    the keys
 *   ST_TOO_LARGE, ST_TOO_MANY_OPS                                          */
enum status txn_json_read(struct bytes json, struct kv_txn_spec *ret,
                          void **ret_memory, struct fault *reterr) MUST_USE;
void txn_json_free(void *memory);

/* Appends a line. */
void txn_json_write(struct buf *to, const struct kv_header *header,
                    const struct kv_txn_result *result);

#endif
