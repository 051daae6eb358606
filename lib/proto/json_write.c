/* Converts encoded protobuf messages to JSON without unpacking them first. */

#include "lib/proto/json_write.h"

#include <inttypes.h>

#include "lib/base/json.h"
#include "lib/base/text.h"
#include "lib/proto/wire.h"

/* Field numbers from this one up are keelfs's extensions (extension.h). */
#define EXTENSIONS_FROM 1000

/* --- writing numbers --- */

/* A response can have millions of numbers, and printf is slow. */
static void write_decimal(struct buf *to, uint64_t value, bool is_negative,
                          bool is_quoted)
{
    uint8_t text[sizeof "\"-18446744073709551615\""];
    uint8_t *const end = text + sizeof text;
    uint8_t *at = end - is_quoted;
    end[-1] = '"';
    value = is_negative ? 0 - value : value;
    do {
        *--at = (uint8_t)('0' + value % 10);
        value /= 10;
    } while (value > 0);
    if (is_negative) {
        *--at = '-';
    }
    if (is_quoted) {
        *--at = '"';
    }
    buf_append(to, (struct bytes){at, (size_t)(end - at)});
}

static void write_number(struct buf *to, enum json_dialect dialect,
                         const ProtobufCFieldDescriptor *f, uint64_t value)
{
    const bool go = dialect == JSON_GO;
    const ProtobufCEnumValue *named =
        f->type == PROTOBUF_C_TYPE_ENUM && !go
            ? protobuf_c_enum_descriptor_get_value(f->descriptor, (int)value)
            : NULL;
    if (named != NULL) {
        json_put_text(to, bytes_of(named->name));
        return;
    }
    switch (f->type) {
    case PROTOBUF_C_TYPE_BOOL:
        buf_puts(to, value != 0 ? "true" : "false");
        break;
    case PROTOBUF_C_TYPE_ENUM:
    case PROTOBUF_C_TYPE_INT32:
        buf_printf(to, "%" PRId64,
                   go ? (int64_t)(uint32_t)value : (int32_t)value);
        break;
    case PROTOBUF_C_TYPE_UINT32:
        buf_printf(to, "%" PRIu32, (uint32_t)value);
        break;
    case PROTOBUF_C_TYPE_INT64:
        write_decimal(to, value, (int64_t)value < 0, !go);
        break;
    case PROTOBUF_C_TYPE_UINT64:
        write_decimal(to, value, false, !go);
        break;
    default:
        must_not_reach("unexpected field type in a JSON response");
    }
}

static void write_packed(struct buf *to, enum json_dialect dialect,
                         const ProtobufCFieldDescriptor *f,
                         struct bytes numbers)
{
    for (const char *before = ""; numbers.size > 0; before = ",") {
        uint64_t value;
        must(wire_take_varint(&numbers, &value));
        buf_puts(to, before);
        write_number(to, dialect, f, value);
    }
}

/* --- writing messages and their fields --- */

static void write_value(struct buf *to, enum json_dialect dialect,
                        const ProtobufCFieldDescriptor *f,
                        const struct wire_field *value)
{
    switch (f->type) {
    case PROTOBUF_C_TYPE_MESSAGE:
        buf_append_byte(to, '{');
        json_write_members(to, dialect, f->descriptor, value->bytes);
        buf_append_byte(to, '}');
        break;
    case PROTOBUF_C_TYPE_STRING:
        (dialect == JSON_GO ? json_put_go_text : json_put_text)(to,
                                                                value->bytes);
        break;
    case PROTOBUF_C_TYPE_BYTES:
        buf_append_byte(to, '"');
        base64_put(to, value->bytes);
        buf_append_byte(to, '"');
        break;
    default:
        if (value->type == WIRE_BYTES) {
            write_packed(to, dialect, f, value->bytes);
        } else {
            write_number(to, dialect, f, value->value);
        }
        break;
    }
}

bool json_is_implied(const ProtobufCFieldDescriptor *f)
{
    return strcmp(f->name, "header") == 0 || strcmp(f->name, "kv") == 0 ||
           strcmp(f->name, "member") == 0;
}

static bool is_oneof(const ProtobufCFieldDescriptor *f)
{
    return (f->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) != 0;
}

static bool is_left_out(enum json_dialect dialect,
                        const ProtobufCFieldDescriptor *f,
                        const struct wire_field *value)
{
    if (f == NULL || (dialect == JSON_GO && f->id >= EXTENSIONS_FROM)) {
        return true;
    }
    return value->value == 0 && value->bytes.size == 0 &&
           f->label != PROTOBUF_C_LABEL_REPEATED && !is_oneof(f) &&
           (f->type != PROTOBUF_C_TYPE_MESSAGE ||
            (dialect == JSON_GO && json_is_implied(f)));
}

/* Go wraps the field of a oneof in another object:
 * "Response":{"ResponsePut":…} */
static void write_go_oneof(struct buf *to, const ProtobufCFieldDescriptor *f,
                           const struct wire_field *value)
{
    buf_puts(to, "\"Response\":{\"");
    for (const char *c = f->name; *c != '\0'; c++) {
        const bool first = c == f->name || c[-1] == '_';
        if (*c != '_') {
            buf_append_byte(to, (uint8_t)(first ? *c - 'a' + 'A' : *c));
        }
    }
    buf_puts(to, "\":");
    write_value(to, JSON_GO, f, value);
    buf_append_byte(to, '}');
}

void json_write_members(struct buf *to, enum json_dialect dialect,
                        const ProtobufCMessageDescriptor *type,
                        struct bytes message)
{
    struct wire_reader r = wire_reader_of(message);
    struct wire_field value;
    /* The repeated field whose JSON array has not been closed yet. */
    const ProtobufCFieldDescriptor *open = NULL;
    const char *before = "";
    while (wire_next(&r, &value)) {
        const ProtobufCFieldDescriptor *f =
            protobuf_c_message_descriptor_get_field(type, value.number);
        if (is_left_out(dialect, f, &value)) {
            continue;
        }
        if (open != NULL && open != f) {
            buf_append_byte(to, ']');
            open = NULL;
        }
        buf_puts(to, before);
        before = ",";
        if (dialect == JSON_GO && is_oneof(f)) {
            write_go_oneof(to, f, &value);
            continue;
        }
        if (open == NULL) {
            json_put_text(to, bytes_of(f->name));
            buf_append_byte(to, ':');
            if (f->label == PROTOBUF_C_LABEL_REPEATED) {
                buf_append_byte(to, '[');
                open = f;
            }
        }
        write_value(to, dialect, f, &value);
    }
    must(!r.failed);
    buf_puts(to, open != NULL ? "]" : "");
}

void json_write(struct buf *to, const ProtobufCMessageDescriptor *type,
                struct bytes message)
{
    buf_append_byte(to, '{');
    json_write_members(to, JSON_GATEWAY, type, message);
    buf_append_byte(to, '}');
}
