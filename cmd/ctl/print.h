/* The forms of the output: simple, fields, json, protobuf, table.
 *
 * json and protobuf are made of the message itself, by its description; the
 * names are those of Go's structures, as etcdctl prints them. */
#ifndef CMD_CTL_PRINT_H
#define CMD_CTL_PRINT_H

#include <protobuf-c/protobuf-c.h>
#include <stdio.h>

#include "cmd/flags/args.h"
#include "lib/base/bytes.h"
#include "lib/proto/rpc.pb-c.h"

enum form { FORM_SIMPLE, FORM_FIELDS, FORM_JSON, FORM_PROTOBUF, FORM_TABLE };

/* What --write-out asks for; ends the process when there is no such form. */
enum form print_form(const struct args *a);
/* "table not supported as output format" */
_Noreturn void print_unsupported(const struct args *a);

/* For the answers of most commands: prints the message as json or protobuf and
 * returns true; for simple and fields false; ends the process for table. */
bool print_whole(const struct args *a, const ProtobufCMessage *message);
/* Simple: the text; fields: the header; else as print_whole(). */
void print_done(const struct args *a, const ProtobufCMessage *message,
                const Etcdserverpb__ResponseHeader *header, const char *format,
                ...) __attribute__((format(printf, 4, 5)));

void print_json(const ProtobufCMessage *message); /* without a line's end */
/* The members alone, as of a structure inside another: "a":1,"b":2 */
void print_json_members(const ProtobufCMessage *message);
void print_json_text(const char *text);
void print_json_bytes(ProtobufCBinaryData data);
void print_protobuf(const ProtobufCMessage *message);

/* `fields` */
void print_header(const Etcdserverpb__ResponseHeader *header);
/* "text" as Go's %q */
void print_quoted(struct bytes text);
void print_quoted_to(FILE *to, struct bytes text);
/* Bytes of a well-formed UTF-8 character beyond ASCII; 0: there is none. */
size_t print_character(const uint8_t *at, size_t left);
void print_kv_fields(const char *prefix, const Mvccpb__KeyValue *kv);

/* A key or value, with --hex as \x61. */
void print_bytes(const struct args *a, ProtobufCBinaryData data);
/* Key and value, a line each. */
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
/* The same, a line each, with commas: the simple form. */
void table_say(struct table *t);

/* "22 MB" */
void print_size(uint64_t bytes, char ret[32]);

#endif
