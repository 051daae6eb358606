/* Converts JSON to a protobuf message of any generated type, with protobuf's
 * JSON mapping as etcd's gateway uses it: `bytes` are base64, 64-bit numbers
 * are strings, enums are names, fields are named as in the .proto file, and
 * default values are omitted. The parser accepts more than
 * lib/proto/json_write.h writes: camelCase names, unquoted numbers, numeric
 * enums, and URL-safe or unpadded base64.
 *
 * Threads: the functions have no shared state. */
#ifndef API_HTTP_JSON_H
#define API_HTTP_JSON_H

#include <protobuf-c/protobuf-c.h>

#include "lib/base/buf.h"
#include "lib/base/fault.h"
#include "lib/proto/json_write.h"

/* Limits for one JSON value. They keep its parse tree, which exists only during
 * json_read(), within about 40 MB. */
#define JSON_DEPTH_MAX 100
#define JSON_PARTS_MAX 65536 /* objects, arrays and their elements */

/* Removes the first JSON value from *text, and appends it to `to` as an encoded
 * message of the given type.
 *   ST_NOT_FOUND  the text is empty or only whitespace
 *   ST_INVALID    the value is not JSON, or does not match the type
 *   ST_TOO_LARGE  the value exceeds one of the limits */
enum status json_read(struct bytes *text,
                      const ProtobufCMessageDescriptor *type, struct buf *to,
                      struct fault *reterr) MUST_USE;
/* Finds the end of the first value in a growing text, and examines each byte
 * only once. Zero the scanner before each value. */
struct json_scanner {
    size_t at, depth;
    bool in_string, escaped;
};
/* Returns false if json_read() needs more text to accept or reject the
 * value. */
bool json_has_value(struct json_scanner *s, struct bytes text);

#endif
