/* Converts JSON to protobuf: measures the value, parses it with json-c, and
 * encodes the tree. See json.h. */

#include <errno.h>
#include <json-c/json.h>
#include <math.h>
#include <stdlib.h>

#include "api/http/json.h"
#include "lib/base/json.h"
#include "lib/proto/strict_json.h"
#include "lib/proto/wire.h"

/* --- scanning before the parse --- */

static bool is_blank(uint8_t c)
{
    return c == ' ' || c == '\t' || c == '\n' || c == '\r';
}

/* Returns the offset after the string that begins at `at`. The result exceeds
 * text.size if the string is unterminated. */
static size_t after_string(struct bytes text, size_t at)
{
    for (at++; at < text.size && text.data[at] != '"'; at++) {
        at += text.data[at] == '\\';
    }
    return at + 1;
}

static enum status unexpected_end(struct fault *reterr)
{
    return fault_set(reterr, ST_INVALID, "unexpected EOF");
}

/* Finds the size of the first value. A parse tree takes far more memory than
 * its text, so the elements are counted and limited before a tree is built. */
static enum status measure(struct bytes text, size_t *ret_size,
                           struct fault *reterr)
{
    size_t at = 0;
    size_t depth = 0;
    size_t parts = 0;
    do {
        const uint8_t c = text.data[at];
        if (c == '"') {
            at = after_string(text, at);
            continue;
        }
        if (c == '\'') { /* json-c would accept single-quoted names */
            return fault_set(reterr, ST_INVALID,
                             "json: unexpected single quote at byte %zu; JSON "
                             "strings need double quotes",
                             at);
        }
        if (c == '{' || c == '[') {
            depth++;
        } else if ((c == '}' || c == ']') && depth > 0) {
            depth--;
        }
        parts += c == '{' || c == '[' || c == ',';
        if (depth > JSON_DEPTH_MAX || parts > JSON_PARTS_MAX) {
            return fault_set(
                reterr, ST_TOO_LARGE,
                "json: the request has too many elements, or is nested too "
                "deeply; split it into smaller requests");
        }
        at++;
    } while (at < text.size && (depth > 0 || !(is_blank(text.data[at]) ||
                                               text.data[at - 1] == '}' ||
                                               text.data[at - 1] == ']')));
    *ret_size = at;
    return at > text.size || depth > 0 ? unexpected_end(reterr) : ST_OK;
}

bool json_has_value(struct json_scanner *s, struct bytes text)
{
    for (; s->at < text.size; s->at++) {
        const uint8_t c = text.data[s->at];
        if (s->in_string) {
            s->in_string = s->escaped || c != '"';
            s->escaped = !s->escaped && c == '\\';
        } else if (c == '{' || c == '[') {
            s->depth++;
        } else if (s->depth == 0 && !is_blank(c)) {
            /* Apart from objects, only null is a valid message. */
            return c != 'n' || text.size - s->at >= sizeof "null" - 1;
        } else if ((c == '}' || c == ']') && --s->depth == 0) {
            return true;
        } else {
            s->in_string = c == '"';
        }
    }
    return false;
}

/* --- converting scalar values --- */

static bool is_repeated(const ProtobufCFieldDescriptor *f)
{
    return f->label == PROTOBUF_C_LABEL_REPEATED;
}

static enum status bad_value(const ProtobufCFieldDescriptor *f,
                             struct json_object *value, struct fault *reterr)
{
    return fault_set(reterr, ST_INVALID, "json: cannot use %.100s as %s",
                     json_object_to_json_string(value), f->name);
}

/* Accepts "12", and also "1.2e1", which some encoders write. Returns false if
 * the value is not an integer. */
static bool whole_number(struct json_object *from, bool *ret_negative,
                         uint64_t *ret)
{
    /* For a number, json-c returns its original or formatted digits. */
    const char *text = json_object_get_string(from);
    char *end;
    if (json_object_get_type(from) == json_type_boolean || text[0] == '\0' ||
        text[strspn(text, "0123456789+-.eE")] != '\0' || text[0] == '+') {
        return false;
    }
    *ret_negative = text[0] == '-';
    errno = 0;
    *ret = *ret_negative ? (uint64_t)strtoll(text, &end, 10)
                         : strtoull(text, &end, 10);
    if (*end == '\0') {
        return errno == 0;
    }
    const double d = strtod(text, &end);
    *ret = (uint64_t)(int64_t)(fabs(d) <= 0x1p53 ? d : 0.5);
    return *end == '\0' && fabs(d) <= 0x1p53 && floor(d) == d;
}

static bool number_of(const ProtobufCFieldDescriptor *f,
                      struct json_object *from, uint64_t *ret)
{
    bool negative = false;
    if (f->type == PROTOBUF_C_TYPE_BOOL) {
        *ret = json_object_get_boolean(from) != 0;
        return json_object_get_type(from) == json_type_boolean;
    }
    if (f->type == PROTOBUF_C_TYPE_ENUM &&
        json_object_get_type(from) == json_type_string) {
        const ProtobufCEnumValue *value =
            protobuf_c_enum_descriptor_get_value_by_name(
                f->descriptor, json_object_get_string(from));
        *ret = value != NULL ? (uint64_t)(int64_t)value->value : 0;
        return value != NULL;
    }
    if (!whole_number(from, &negative, ret)) {
        return false;
    }
    switch (f->type) {
    case PROTOBUF_C_TYPE_UINT64:
        return !negative;
    case PROTOBUF_C_TYPE_UINT32:
        return !negative && *ret <= UINT32_MAX;
    case PROTOBUF_C_TYPE_INT64:
        return negative || *ret <= INT64_MAX;
    case PROTOBUF_C_TYPE_INT32:
    case PROTOBUF_C_TYPE_ENUM:
        return negative ? (int64_t)*ret >= INT32_MIN : *ret <= INT32_MAX;
    default:
        must_not_reach("unexpected field type in a JSON request");
    }
}

/* --- converting whole messages --- */

static enum status put_message(struct buf *to,
                               const ProtobufCMessageDescriptor *type,
                               struct json_object *from, struct fault *reterr);

static enum status put_text(struct buf *to, const ProtobufCFieldDescriptor *f,
                            struct json_object *from, struct fault *reterr)
{
    if (json_object_get_type(from) != json_type_string) {
        return bad_value(f, from, reterr);
    }
    const struct bytes text = {(const uint8_t *)json_object_get_string(from),
                               (size_t)json_object_get_string_len(from)};
    if (f->type == PROTOBUF_C_TYPE_BYTES) {
        return base64_read(to, text, reterr);
    }
    buf_append(to, text);
    return ST_OK;
}

static void put_number(struct buf *to, uint32_t field, uint64_t value)
{
    uint8_t *begin = buf_reserve(to, 20);
    uint8_t *at = wire_put_varint(begin, (uint64_t)field << 3 | WIRE_VARINT);
    at = wire_put_varint(at, value);
    (void)buf_extend(to, (size_t)(at - begin));
}

static enum status put_value(struct buf *to, const ProtobufCFieldDescriptor *f,
                             struct json_object *from, struct fault *reterr)
{
    if (f->type != PROTOBUF_C_TYPE_MESSAGE &&
        f->type != PROTOBUF_C_TYPE_STRING && f->type != PROTOBUF_C_TYPE_BYTES) {
        uint64_t number;
        if (!number_of(f, from, &number)) {
            return bad_value(f, from, reterr);
        }
        put_number(to, f->id, number);
        return ST_OK;
    }
    const size_t mark = wire_begin(to, f->id);
    const enum status st = f->type == PROTOBUF_C_TYPE_MESSAGE
                               ? put_message(to, f->descriptor, from, reterr)
                               : put_text(to, f, from, reterr);
    wire_end(to, mark);
    return st;
}

static enum status put_field(struct buf *to, const ProtobufCFieldDescriptor *f,
                             struct json_object *from, struct fault *reterr)
{
    if (!is_repeated(f)) {
        return put_value(to, f, from, reterr);
    }
    if (json_object_get_type(from) != json_type_array) {
        return bad_value(f, from, reterr);
    }
    enum status st = ST_OK;
    const size_t count = json_object_array_length(from);
    for (size_t i = 0; st == ST_OK && i < count; i++) {
        struct json_object *element = json_object_array_get_idx(from, i);
        st = element != NULL ? put_value(to, f, element, reterr)
                             : bad_value(f, from, reterr);
    }
    return st;
}

/* Returns true if `camel` is the camelCase form of `name`, as "rangeEnd" is of
 * "range_end". */
static bool is_camel_case(const char *camel, const char *name)
{
    for (; *name != '\0'; name++) {
        const bool upper = *name == '_' && name[1] >= 'a' && name[1] <= 'z';
        name += upper;
        if (*camel++ != (upper ? *name - 'a' + 'A' : *name)) {
            return false;
        }
    }
    return *camel == '\0';
}

static const ProtobufCFieldDescriptor *
field_of(const ProtobufCMessageDescriptor *type, const char *name)
{
    for (unsigned i = 0; i < type->n_fields; i++) {
        const ProtobufCFieldDescriptor *f = &type->fields[i];
        if (strcmp(name, f->name) == 0 || is_camel_case(name, f->name)) {
            return f;
        }
    }
    return NULL;
}

/* Returns a number that identifies the field, to detect duplicates. All fields
 * of one oneof have the same number. */
static unsigned slot_of(const ProtobufCFieldDescriptor *f)
{
    return (f->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) != 0 ? f->quantifier_offset
                                                         : f->offset;
}

#define FIELDS_MAX 32

static enum status put_message(struct buf *to,
                               const ProtobufCMessageDescriptor *type,
                               struct json_object *from, struct fault *reterr)
{
    unsigned seen[FIELDS_MAX];
    size_t seen_count = 0;
    if (json_object_get_type(from) != json_type_object) {
        return fault_set(reterr, ST_INVALID, "json: cannot use %.100s as %s",
                         json_object_to_json_string(from), type->name);
    }
    must(type->n_fields <= FIELDS_MAX);
    struct json_object_iterator at = json_object_iter_begin(from);
    const struct json_object_iterator end = json_object_iter_end(from);
    for (; !json_object_iter_equal(&at, &end); json_object_iter_next(&at)) {
        struct json_object *value = json_object_iter_peek_value(&at);
        const ProtobufCFieldDescriptor *f =
            field_of(type, json_object_iter_peek_name(&at));
        if (f == NULL || value == NULL) { /* unknown field, or null */
            continue;
        }
        for (size_t i = 0; i < seen_count; i++) {
            if (seen[i] == slot_of(f)) {
                return fault_set(
                    reterr, ST_INVALID,
                    "json: field %s is given twice, or together with a "
                    "mutually exclusive field; give only one of the two",
                    f->name);
            }
        }
        seen[seen_count++] = slot_of(f);
        const enum status st = put_field(to, f, value, reterr);
        if (st != ST_OK) {
            return st;
        }
    }
    return ST_OK;
}

enum status json_read(struct bytes *text,
                      const ProtobufCMessageDescriptor *type, struct buf *to,
                      struct fault *reterr)
{
    size_t size = 0;
    while (text->size > 0 && is_blank(text->data[0])) {
        *text = bytes_after(*text, 1);
    }
    if (text->size == 0) {
        return ST_NOT_FOUND;
    }
    enum status st = measure(*text, &size, reterr);
    if (st != ST_OK) {
        return st;
    }
    const struct bytes value = {text->data, size};
    *text = bytes_after(*text, size);
    if (bytes_equal(value, bytes_of("null"))) {
        return ST_OK;
    }
    if (value.data[0] != '{') {
        return fault_set(reterr, ST_INVALID, "json: cannot use %.*s as %s",
                         size < 100 ? (int)size : 100, (const char *)value.data,
                         type->name);
    }
    struct json_tokener *t = json_tokener_new_ex(JSON_DEPTH_MAX + 1);
    must(t != NULL);
    size_t end = 0;
    must(size <= INT32_MAX);
    struct json_object *tree =
        strict_json_parse(t, JSON_TOKENER_VALIDATE_UTF8, value, &end);
    if (tree != NULL) {
        st = put_message(to, type, tree, reterr);
        json_object_put(tree);
    } else {
        st = fault_set(reterr, ST_INVALID, "json: %s at byte %zu",
                       json_tokener_error_desc(json_tokener_get_error(t)), end);
    }
    json_tokener_free(t);
    return st;
}
