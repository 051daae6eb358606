#include "cmd/ctl/print.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cmd/ctl/session.h"
#include "lib/base/bytes.h"

enum form print_form(const struct args *a)
{
    static const char *const names[] = {"simple", "fields", "json", "protobuf",
                                        "table"};
    const char *wanted = args_text(a, "write-out");
    for (size_t i = 0; i < count_of(names); i++) {
        if (strcmp(names[i], wanted) == 0) {
            return (enum form)i;
        }
    }
    ctl_fail(CTL_BAD_FEATURE, "unsupported output format");
}

void print_unsupported(const struct args *a)
{
    ctl_fail(CTL_BAD_FEATURE, "%s not supported as output format",
             args_text(a, "write-out"));
}

/* --- json, as Go writes it --- */

void print_json_text(const char *text)
{
    (void)putchar('"');
    for (const char *c = text; *c != '\0'; c++) {
        if (*c == '"' || *c == '\\') {
            (void)printf("\\%c", *c);
        } else if (*c == '\n') {
            (void)fputs("\\n", stdout);
        } else if ((uint8_t)*c < 0x20 || *c == '<' || *c == '>' || *c == '&') {
            (void)printf("\\u%04x", (unsigned)(uint8_t)*c);
        } else {
            (void)putchar(*c);
        }
    }
    (void)putchar('"');
}

void print_json_bytes(ProtobufCBinaryData b)
{
    static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZ"
                                 "abcdefghijklmnopqrstuvwxyz0123456789+/";
    (void)putchar('"');
    for (size_t i = 0; i < b.len; i += 3) {
        const size_t left = b.len - i;
        const uint32_t bits = (uint32_t)b.data[i] << 16 |
                              (left > 1 ? (uint32_t)b.data[i + 1] << 8 : 0) |
                              (left > 2 ? (uint32_t)b.data[i + 2] : 0);
        (void)putchar(digits[bits >> 18]);
        (void)putchar(digits[bits >> 12 & 63]);
        (void)putchar(left > 1 ? digits[bits >> 6 & 63] : '=');
        (void)putchar(left > 2 ? digits[bits & 63] : '=');
    }
    (void)putchar('"');
}

static bool print_value(const ProtobufCFieldDescriptor *f, const void *at)
{
    switch (f->type) {
    case PROTOBUF_C_TYPE_INT64:
    case PROTOBUF_C_TYPE_SINT64:
        (void)printf("%" PRId64, *(const int64_t *)at);
        return true;
    case PROTOBUF_C_TYPE_UINT64:
        (void)printf("%" PRIu64, *(const uint64_t *)at);
        return true;
    case PROTOBUF_C_TYPE_UINT32:
    case PROTOBUF_C_TYPE_INT32:
    case PROTOBUF_C_TYPE_ENUM:
        (void)printf("%" PRId64, (int64_t) * (const uint32_t *)at);
        return true;
    case PROTOBUF_C_TYPE_BOOL:
        (void)fputs(*(const protobuf_c_boolean *)at ? "true" : "false", stdout);
        return true;
    case PROTOBUF_C_TYPE_STRING:
        print_json_text(*(char *const *)at);
        return true;
    case PROTOBUF_C_TYPE_BYTES:
        print_json_bytes(*(const ProtobufCBinaryData *)at);
        return true;
    case PROTOBUF_C_TYPE_MESSAGE:
        print_json(*(ProtobufCMessage *const *)at);
        return true;
    default:
        unreachable("no message of etcd has such a field");
    }
}

static size_t size_of(ProtobufCType type)
{
    switch (type) {
    case PROTOBUF_C_TYPE_BYTES:
        return sizeof(ProtobufCBinaryData);
    case PROTOBUF_C_TYPE_BOOL:
        return sizeof(protobuf_c_boolean);
    case PROTOBUF_C_TYPE_UINT32:
    case PROTOBUF_C_TYPE_INT32:
    case PROTOBUF_C_TYPE_ENUM:
        return sizeof(uint32_t);
    default:
        return sizeof(uint64_t);
    }
}

/* Go leaves out what is empty. */
static bool is_there(const ProtobufCFieldDescriptor *f, const void *at)
{
    switch (f->type) {
    case PROTOBUF_C_TYPE_BYTES:
        return ((const ProtobufCBinaryData *)at)->len > 0;
    case PROTOBUF_C_TYPE_STRING:
        return **(char *const *)at != '\0';
    case PROTOBUF_C_TYPE_MESSAGE:
        return *(void *const *)at != NULL &&
               !session_left_out(f, *(ProtobufCMessage *const *)at);
    case PROTOBUF_C_TYPE_BOOL:
        return *(const protobuf_c_boolean *)at != 0;
    case PROTOBUF_C_TYPE_UINT32:
    case PROTOBUF_C_TYPE_INT32:
    case PROTOBUF_C_TYPE_ENUM:
        return *(const uint32_t *)at != 0;
    default:
        return *(const uint64_t *)at != 0;
    }
}

static void print_list(const ProtobufCFieldDescriptor *f, const uint8_t *from,
                       size_t count)
{
    (void)putchar('[');
    for (size_t i = 0; i < count; i++) {
        (void)fputs(i > 0 ? "," : "", stdout);
        (void)print_value(f, from + i * size_of(f->type));
    }
    (void)putchar(']');
}

/* A member of a oneof is one more structure: {"Response":{"ResponsePut":…}} */
static void print_choice(const ProtobufCFieldDescriptor *f, const void *at)
{
    (void)fputs("\"Response\":{\"", stdout);
    for (const char *c = f->name; *c != '\0'; c++) {
        const bool first = c == f->name || c[-1] == '_';
        if (*c != '_') {
            (void)putchar(first ? *c - 32 : *c);
        }
    }
    (void)fputs("\":", stdout);
    (void)print_value(f, at);
    (void)putchar('}');
}

void print_json_members(const ProtobufCMessage *message)
{
    const ProtobufCMessageDescriptor *d = message->descriptor;
    const uint8_t *base = (const uint8_t *)message;
    bool any = false;
    for (size_t i = 0; i < d->n_fields; i++) {
        const ProtobufCFieldDescriptor *f = &d->fields[i];
        const uint8_t *at = base + f->offset;
        if (f->id >= 1000) {
            continue; /* etcdctl does not know it */
        }
        const bool repeated = f->label == PROTOBUF_C_LABEL_REPEATED;
        const bool one_of = (f->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) != 0;
        const size_t count =
            repeated
                ? *(const size_t *)(const void *)(base + f->quantifier_offset)
                : 0;
        const bool there =
            repeated ? count > 0
            : one_of
                ? *(const uint32_t *)(const void *)(base +
                                                    f->quantifier_offset) ==
                      f->id
                : is_there(f, at);
        if (!there) {
            continue;
        }
        (void)fputs(any ? "," : "", stdout);
        any = true;
        if (one_of) {
            print_choice(f, at);
            continue;
        }
        (void)printf("\"%s\":", f->name);
        if (repeated) {
            print_list(f, *(uint8_t *const *)(const void *)at, count);
        } else {
            (void)print_value(f, at);
        }
    }
}

void print_json(const ProtobufCMessage *message)
{
    (void)putchar('{');
    print_json_members(message);
    (void)putchar('}');
}

void print_protobuf(const ProtobufCMessage *message)
{
    struct buf b = {0};
    const size_t size = protobuf_c_message_get_packed_size(message);
    (void)protobuf_c_message_pack(message, buf_extend(&b, size));
    (void)fwrite(b.data, 1, b.size, stdout);
    buf_fini(&b);
}

bool print_whole(const struct args *a, const ProtobufCMessage *message)
{
    switch (print_form(a)) {
    case FORM_JSON:
        print_json(message);
        (void)putchar('\n');
        return true;
    case FORM_PROTOBUF:
        print_protobuf(message);
        return true;
    case FORM_TABLE:
        print_unsupported(a);
    case FORM_SIMPLE:
    case FORM_FIELDS:
        break;
    }
    return false;
}

void print_done(const struct args *a, const ProtobufCMessage *message,
                const Etcdserverpb__ResponseHeader *header, const char *format,
                ...)
{
    va_list args;
    if (print_whole(a, message)) {
        return;
    }
    if (print_form(a) == FORM_FIELDS) {
        print_header(header);
        return;
    }
    va_start(args, format);
    (void)vprintf(format, args);
    va_end(args);
    (void)putchar('\n');
}

/* --- fields --- */

void print_header(const Etcdserverpb__ResponseHeader *header)
{
    static const Etcdserverpb__ResponseHeader none =
        ETCDSERVERPB__RESPONSE_HEADER__INIT;
    header = header == NULL ? &none : header;
    (void)printf("\"ClusterID\" : %" PRIu64 "\n\"MemberID\" : %" PRIu64
                 "\n\"Revision\" : %" PRId64 "\n\"RaftTerm\" : %" PRIu64 "\n",
                 header->cluster_id, header->member_id, header->revision,
                 header->raft_term);
}

size_t print_character(const uint8_t *at, size_t left)
{
    const size_t size = at[0] >= 0xf0   ? 4
                        : at[0] >= 0xe0 ? 3
                        : at[0] >= 0xc2 ? 2
                                        : 0;
    if (size == 0 || size > left || at[0] > 0xf4) {
        return 0;
    }
    for (size_t i = 1; i < size; i++) {
        if ((at[i] & 0xc0) != 0x80) {
            return 0;
        }
    }
    return size;
}

void print_quoted_to(FILE *to, struct bytes text)
{
    static const char names[] = "abtnvfr"; /* of 7 to 13 */
    (void)fputc('"', to);
    for (size_t i = 0; i < text.size; i++) {
        const uint8_t c = text.data[i];
        const size_t more = print_character(text.data + i, text.size - i);
        if (more > 0) {
            (void)fwrite(text.data + i, 1, more, to);
            i += more - 1;
        } else if (c == '"' || c == '\\') {
            (void)fprintf(to, "\\%c", c);
        } else if (c >= 7 && c <= 13) {
            (void)fprintf(to, "\\%c", names[c - 7]);
        } else if (c < 0x20 || c >= 0x7f) {
            (void)fprintf(to, "\\x%02x", c);
        } else {
            (void)fputc(c, to);
        }
    }
    (void)fputc('"', to);
}

void print_quoted(struct bytes text)
{
    print_quoted_to(stdout, text);
}

static struct bytes bytes_in(ProtobufCBinaryData data)
{
    return (struct bytes){data.data, data.len};
}

void print_kv_fields(const char *prefix, const Mvccpb__KeyValue *kv)
{
    (void)printf("\"%sKey\" : ", prefix);
    print_quoted(bytes_in(kv->key));
    (void)printf("\n\"%sCreateRevision\" : %" PRId64
                 "\n\"%sModRevision\" : %" PRId64 "\n\"%sVersion\" : %" PRId64
                 "\n\"%sValue\" : ",
                 prefix, kv->create_revision, prefix, kv->mod_revision, prefix,
                 kv->version, prefix);
    print_quoted(bytes_in(kv->value));
    (void)printf("\n\"%sLease\" : %" PRId64 "\n", prefix, kv->lease);
}

/* --- simple --- */

void print_bytes(const struct args *a, ProtobufCBinaryData data)
{
    const bool hex = args_bool(a, "hex");
    for (size_t i = 0; hex && i < data.len; i++) {
        (void)printf("\\x%02x", data.data[i]);
    }
    if (!hex) {
        (void)fwrite(data.data, 1, data.len, stdout);
    }
}

void print_kv(const struct args *a, const Mvccpb__KeyValue *kv, bool value_only)
{
    if (!value_only) {
        print_bytes(a, kv->key);
        (void)putchar('\n');
    }
    print_bytes(a, kv->value);
    (void)putchar('\n');
}

/* --- tables --- */

void table_add(struct table *t, const char *format, ...)
{
    char cell[2048];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(cell, sizeof cell, format, args);
    va_end(args);
    t->cells = xrealloc(t->cells, (t->cells_count + 1) * sizeof t->cells[0]);
    t->cells[t->cells_count++] = strdup(cell);
}

static void print_rule(const size_t *widths, size_t columns)
{
    for (size_t c = 0; c < columns; c++) {
        (void)putchar('+');
        for (size_t i = 0; i < widths[c] + 2; i++) {
            (void)putchar('-');
        }
    }
    (void)fputs("+\n", stdout);
}

void table_print(struct table *t)
{
    size_t widths[TABLE_COLUMNS_MAX] = {0};
    must(t->columns <= TABLE_COLUMNS_MAX);
    for (size_t i = 0; i < t->columns + t->cells_count; i++) {
        const char *cell =
            i < t->columns ? t->titles[i] : t->cells[i - t->columns];
        const size_t size = strlen(cell);
        size_t *width = &widths[i % t->columns];
        *width = size > *width ? size : *width;
    }
    print_rule(widths, t->columns);
    for (size_t c = 0; c < t->columns; c++) { /* in the middle */
        const int left = (int)((widths[c] - strlen(t->titles[c])) / 2);
        (void)printf("| %*s%-*s ", left, "", (int)widths[c] - left,
                     t->titles[c]);
    }
    (void)fputs("|\n", stdout);
    print_rule(widths, t->columns);
    for (size_t i = 0; i < t->cells_count; i++) {
        (void)printf("| %*s ", (int)widths[i % t->columns], t->cells[i]);
        if (i % t->columns == t->columns - 1) {
            (void)fputs("|\n", stdout);
        }
    }
    print_rule(widths, t->columns);
}

void table_clear(struct table *t)
{
    while (t->cells_count > 0) {
        free(t->cells[--t->cells_count]);
    }
    free((void *)t->cells);
    t->cells = NULL;
}

void table_say(struct table *t)
{
    for (size_t i = 0; i < t->cells_count; i++) {
        const bool last = i % t->columns == t->columns - 1;
        (void)printf("%s%s", t->cells[i], last ? "\n" : ", ");
    }
}

void print_size(uint64_t bytes, char ret[32])
{
    static const char *const units[] = {"B", "kB", "MB", "GB", "TB", "PB"};
    double size = (double)bytes;
    size_t unit = 0;
    while (size >= 1000 && unit + 1 < count_of(units)) {
        size /= 1000;
        unit++;
    }
    (void)snprintf(ret, 32, unit > 0 && size < 9.95 ? "%.1f %s" : "%.0f %s",
                   size, units[unit]);
}
