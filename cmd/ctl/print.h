/* The output formats: simple, fields, json, protobuf and table.
 *
 * json and protobuf are generated from the message's descriptor. The JSON field
 * names are those of the Go structs, as etcdctl prints them. */
#ifndef CMD_CTL_PRINT_H
#define CMD_CTL_PRINT_H

#include <protobuf-c/protobuf-c.h>
#include <stdio.h>

#include "cmd/flags/args.h"
#include "lib/base/bytes.h"
#include "lib/base/json_writer.h"
#include "lib/proto/rpc.pb-c.h"

enum form { FORM_SIMPLE, FORM_FIELDS, FORM_JSON, FORM_PROTOBUF, FORM_TABLE };

/* Returns the format that --write-out selects. An unknown format ends the
 * process. */
enum form print_form(const struct args *a);
/* Ends the process with an error such as "table not supported as output
 * format". */
[[noreturn]] void print_unsupported(const struct args *a);

/* Prints the message and returns true if the format is json or protobuf.
 * Returns false for simple and fields, which the caller prints. The format
 * table ends the process. */
bool print_encoded(const struct args *a, const ProtobufCMessage *message);
/* Prints the result of a command: the formatted text in the output format
 * "simple", or the header in "fields". Other formats are handled as in
 * print_encoded(). */
void print_done(const struct args *a, const ProtobufCMessage *message,
                const Etcdserverpb__ResponseHeader *header, const char *format,
                ...) __attribute__((format(printf, 4, 5)));

void print_json(const ProtobufCMessage *message); /* without a newline */
/* Prints the message's fields without the enclosing braces: "a":1,"b":2 */
void print_json_members(const ProtobufCMessage *message);
void print_json_text(const char *text);
void print_json_bytes(ProtobufCBinaryData data);
void print_protobuf(const ProtobufCMessage *message);

/* Prints the header in the format "fields". */
void print_header(const Etcdserverpb__ResponseHeader *header);
/* Prints the text in quotes, like Go's %q. */
void print_quoted(struct bytes text);
void print_quoted_to(FILE *to, struct bytes text);
void print_kv_fields(const char *prefix, const Mvccpb__KeyValue *kv);

/* Returns true if standard output is a terminal. */
bool print_is_seen(void);
/* The commands that etcdctl does not have print users' text with these two
 * functions (lib/base/quote.h). print_name() prints a key or a path. Unless the
 * output is a terminal, it quotes only a name with a control character.
 * print_text() prints the contents of a file, and changes them only on a
 * terminal. */
void print_name(struct bytes name);
void print_text(struct bytes text);

/* Prints a key or value. With --hex, each byte is printed like \x61. */
void print_bytes(const struct args *a, ProtobufCBinaryData data);
/* Prints a key with print_name(), or with print_bytes() under --hex. */
void print_key(const struct args *a, ProtobufCBinaryData key);
/* Prints the key and the value, each on its own line. */
void print_kv(const struct args *a, const Mvccpb__KeyValue *kv,
              bool value_only);

/* --- tables --- */
#define TABLE_COLUMNS_MAX 20
struct table {
    const char *const *titles;
    size_t columns;
    char **cells;
    size_t cells_count;
};
void table_add(struct table *t, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
void table_print(struct table *t);
void table_clear(struct table *t);
/* Prints the rows in the format "simple": one line each, separated by
 * commas. */
void table_print_simple(struct table *t);

/* Formats a size, such as "22 MB". */
void print_size(uint64_t bytes, char ret[32]);

/* Finishes the document, prints it as one line, and frees its buffer. */
void print_document(struct json_writer *w);

#endif
