/* Writes the JSON of keelfs's own formats. lib/proto/json_write.h has etcd's.
 */
#ifndef LIB_BASE_JSON_WRITER_H
#define LIB_BASE_JSON_WRITER_H

#include "lib/base/buf.h"

#define JSON_DEPTH_MAX 8

struct json_writer {
    struct buf *to; /* the owner sets it, and may empty it at any time */
    char closers[JSON_DEPTH_MAX]; /* of the open objects and arrays */
    size_t depth;
    bool needs_comma;
};

/* These add a member to the innermost open object, or with the name NULL an
 * element to an array. The first member opens the outermost object. */
void json_add_text(struct json_writer *w, const char *name, struct bytes text);
/* An empty text is null. */
void json_add_optional(struct json_writer *w, const char *name,
                       const char *text);
void json_add_base64(struct json_writer *w, const char *name, struct bytes b);
void json_add_int(struct json_writer *w, const char *name, int64_t number);
void json_add_uint(struct json_writer *w, const char *name, uint64_t number);
/* Writes six significant digits, or null if the number is not finite. */
void json_add_real(struct json_writer *w, const char *name, double number);
void json_add_bool(struct json_writer *w, const char *name, bool value);
void json_add_null(struct json_writer *w, const char *name);
void json_open_object(struct json_writer *w, const char *name);
void json_open_array(struct json_writer *w, const char *name);

/* Closes the innermost object or array, if any. */
void json_close(struct json_writer *w);
/* Closes all. A further member begins a new document. */
void json_finish(struct json_writer *w);

#endif
