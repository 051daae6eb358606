/* Messages as JSON, straight from their bytes; see json.h. */

#include <inttypes.h>
#include <stdio.h>

#include "api/http/json.h"
#include "lib/base/json.h"
#include "lib/proto/wire.h"

static void add(struct buf *to, const char *text)
{
    buf_append(to, bytes_of(text));
}

void json_write_text(struct buf *to, struct bytes text)
{
    struct buf cleaned = {0};
    if (!utf8_is_valid(text)) { /* of a client that did not care, or cut */
        buf_append(&cleaned, text);
        for (size_t i = 0; i < cleaned.size; i++) {
            cleaned.data[i] = cleaned.data[i] < 0x80 ? cleaned.data[i] : '?';
        }
        text = buf_bytes(&cleaned);
    }
    json_put_text(to, text);
    buf_fini(&cleaned);
}

/* --- numbers --- */

static void write_enum(struct buf *to, const ProtobufCEnumDescriptor *type,
                       int number)
{
    const ProtobufCEnumValue *value =
        protobuf_c_enum_descriptor_get_value(type, number);
    if (value != NULL) {
        json_write_text(to, bytes_of(value->name));
    } else {
        char text[16];
        (void)snprintf(text, sizeof text, "%d", number);
        add(to, text);
    }
}

static void write_number(struct buf *to, const ProtobufCFieldDescriptor *f,
                         uint64_t value)
{
    char text[32];
    switch (f->type) {
    case PROTOBUF_C_TYPE_BOOL:
        add(to, value != 0 ? "true" : "false");
        return;
    case PROTOBUF_C_TYPE_ENUM:
        write_enum(to, f->descriptor, (int)value);
        return;
    case PROTOBUF_C_TYPE_INT32:
        (void)snprintf(text, sizeof text, "%" PRId32, (int32_t)value);
        break;
    case PROTOBUF_C_TYPE_UINT32:
        (void)snprintf(text, sizeof text, "%" PRIu32, (uint32_t)value);
        break;
    case PROTOBUF_C_TYPE_INT64:
        (void)snprintf(text, sizeof text, "\"%" PRId64 "\"", (int64_t)value);
        break;
    case PROTOBUF_C_TYPE_UINT64:
        (void)snprintf(text, sizeof text, "\"%" PRIu64 "\"", value);
        break;
    default:
        unreachable("no message of the API has such a field");
    }
    add(to, text);
}

static void write_packed(struct buf *to, const ProtobufCFieldDescriptor *f,
                         struct bytes numbers)
{
    for (size_t at = 0; at < numbers.size;) {
        uint64_t value = 0;
        unsigned shift = 0;
        if (at > 0) {
            buf_append_byte(to, ',');
        }
        do {
            must(at < numbers.size && shift < 64);
            value |= (uint64_t)(numbers.data[at] & 0x7f) << shift;
            shift += 7;
        } while ((numbers.data[at++] & 0x80) != 0);
        write_number(to, f, value);
    }
}

/* --- messages --- */

static void write_value(struct buf *to, const ProtobufCFieldDescriptor *f,
                        const struct wire_field *value)
{
    switch (f->type) {
    case PROTOBUF_C_TYPE_MESSAGE:
        json_write(to, f->descriptor, value->bytes);
        break;
    case PROTOBUF_C_TYPE_STRING:
        json_write_text(to, value->bytes);
        break;
    case PROTOBUF_C_TYPE_BYTES:
        buf_append_byte(to, '"');
        base64_put(to, value->bytes);
        buf_append_byte(to, '"');
        break;
    default:
        if (value->type == WIRE_BYTES) {
            write_packed(to, f, value->bytes);
        } else {
            write_number(to, f, value->value);
        }
        break;
    }
}

static bool is_left_out(const ProtobufCFieldDescriptor *f,
                        const struct wire_field *value)
{
    return f == NULL || (f->label != PROTOBUF_C_LABEL_REPEATED &&
                         f->type != PROTOBUF_C_TYPE_MESSAGE &&
                         (f->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) == 0 &&
                         value->value == 0 && value->bytes.size == 0);
}

void json_write(struct buf *to, const ProtobufCMessageDescriptor *type,
                struct bytes message)
{
    struct wire_reader r = wire_reader_of(message);
    struct wire_field value;
    const ProtobufCFieldDescriptor *open = NULL; /* its array */
    const char *before = "";
    buf_append_byte(to, '{');
    while (wire_next(&r, &value)) {
        const ProtobufCFieldDescriptor *f =
            protobuf_c_message_descriptor_get_field(type, value.number);
        if (is_left_out(f, &value)) {
            continue;
        }
        if (open != NULL && open != f) {
            buf_append_byte(to, ']');
            open = NULL;
        }
        add(to, before);
        before = ",";
        if (open == NULL) {
            json_write_text(to, bytes_of(f->name));
            buf_append_byte(to, ':');
            if (f->label == PROTOBUF_C_LABEL_REPEATED) {
                buf_append_byte(to, '[');
                open = f;
            }
        }
        write_value(to, f, &value);
    }
    must(!r.failed);
    add(to, open != NULL ? "]}" : "}");
}
