/* JSON as protobuf's messages, for any generated type: the mapping
 * that protobuf defines, as etcd's gateway speaks it.  `bytes` are base64,
 * 64-bit numbers are strings, enums are names, names are those of the .proto
 * file, and what has its default value is left out.  Read is more than
 * lib/proto/json_write.h writes: camelCase names, numbers as numbers, enums as
 * numbers, base64 in its variant for URLs and without its padding.
 *
 * Threads: none; functions of their arguments.
 */
#ifndef API_HTTP_JSON_H
#define API_HTTP_JSON_H

#include <protobuf-c/protobuf-c.h>

#include "lib/base/buf.h"
#include "lib/base/fault.h"
#include "lib/proto/json_write.h"

/* What one value may hold; a tree of it takes at most some 40 MB, for as long
 * as this takes. */
#define JSON_DEPTH_MAX 100
#define JSON_PARTS_MAX 65536 /* objects, arrays, and members of both */

/* Takes the first value off the text and appends it as a message of that type.
 *   ST_NOT_FOUND  there is none: nothing, or blanks
 *   ST_INVALID    it is none, or no such message
 *   ST_TOO_LARGE  beyond one of the limits                                 */
enum status json_read(struct bytes *text,
                      const ProtobufCMessageDescriptor *type, struct buf *to,
                      struct fault *reterr) MUST_USE;
/* Finds the end of the first value in a text that grows, looking at each byte
 * once. Zeroed for each value. */
struct json_scanner {
    size_t at, depth;
    bool in_string, escaped;
};
/* False: json_read() needs more of the text to accept or refuse the value. */
bool json_has_value(struct json_scanner *s, struct bytes text);

#endif
