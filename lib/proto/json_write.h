/* Writes encoded protobuf messages of any generated type as JSON, in one of two
 * dialects.
 *
 * Both dialects use the names of the .proto file, write `bytes` as base64, and
 * omit fields that have their default value. JSON_GATEWAY is protobuf's
 * standard mapping: 64-bit numbers are strings, and enums are names. JSON_GO is
 * what etcdctl prints: 64-bit numbers and enums are plain numbers, a oneof is a
 * nested object, and keelfs's extensions are omitted.
 *
 * The message must have been encoded by this program, so that it is well formed
 * and the elements of a repeated field are adjacent. */
#ifndef LIB_PROTO_JSON_WRITE_H
#define LIB_PROTO_JSON_WRITE_H

#include <protobuf-c/protobuf-c.h>

#include "lib/base/buf.h"

enum json_dialect { JSON_GATEWAY, JSON_GO };

/* Appends the members of the object, without its braces: "a":1,"b":2 */
void json_write_members(struct buf *to, enum json_dialect dialect,
                        const ProtobufCMessageDescriptor *type,
                        struct bytes message);
/* Appends the object in the gateway's dialect. */
void json_write(struct buf *to, const ProtobufCMessageDescriptor *type,
                struct bytes message);

/* Returns true for a submessage that clients read without checking that it is
 * present. The CLI commands insert an empty one if it is missing, so JSON_GO
 * omits it when it is empty. */
bool json_is_implied(const ProtobufCFieldDescriptor *f);

#endif
