/* Encoded messages of any generated type as JSON, in two dialects.  Both use
 * the names of the .proto file, write `bytes` as base64, and leave out fields
 * that have their default value.
 *
 * The gateway's is the mapping that protobuf defines: 64-bit numbers are
 * strings, and enums are names.  Go's is what etcdctl prints of its structures:
 * both are plain numbers, a oneof is a nested object, and keelfs's extensions
 * are left out.
 *
 * The message must have been encoded by this program: it is well formed, and
 * the elements of a repeated field follow each other. */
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

/* Whether clients read this submessage without checking that it is there.  The
 * commands fill it in when it is missing, so Go's dialect omits it when empty.
 */
bool json_is_implied(const ProtobufCFieldDescriptor *f);

#endif
