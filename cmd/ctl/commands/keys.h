/* get, put and del as requests: for the commands, and for txn's lines. */
#ifndef CMD_CTL_COMMANDS_KEYS_H
#define CMD_CTL_COMMANDS_KEYS_H

#include "cmd/flags/args.h"
#include "lib/proto/rpc.pb-c.h"

/* What is wrong ends the process, as etcdctl does. */
void keys_get(const struct args *a, Etcdserverpb__RangeRequest *ret);
/* reads: a value that is missing is read from standard input. */
void keys_put(const struct args *a, bool reads, Etcdserverpb__PutRequest *ret);
void keys_del(const struct args *a, Etcdserverpb__DeleteRangeRequest *ret);

/* Simple and fields. */
void keys_print_range(const struct args *a,
                      const Etcdserverpb__RangeResponse *r, bool value_only);
void keys_print_put(const struct args *a, const Etcdserverpb__PutResponse *r);
void keys_print_del(const struct args *a,
                    const Etcdserverpb__DeleteRangeResponse *r);

ProtobufCBinaryData keys_bytes(const char *text);
/* The end of all keys that begin so. */
ProtobufCBinaryData keys_prefix_end(ProtobufCBinaryData prefix);
/* "\0": all from the key on. */
ProtobufCBinaryData keys_open_end(void);
/* What words[at] and words[at + 1] name, with --prefix or --from-key of the
 * command; an empty key becomes "\0" with them. */
void keys_range(const struct args *a, size_t at, ProtobufCBinaryData *ret_key,
                ProtobufCBinaryData *ret_end);

/* Go's ParseInt: of the whole text, or a text that says why not. */
bool keys_number(const char *text, int base, uint64_t max, uint64_t *ret,
                 char why[256]);

/* How many bytes of standard input one request may be made of. */
size_t keys_input_max(const struct args *a);
_Noreturn void keys_refuse_input(void);

#endif
