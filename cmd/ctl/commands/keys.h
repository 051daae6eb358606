/* Builds the requests of `get`, `put` and `del`, and prints their responses. */
#ifndef CMD_CTL_COMMANDS_KEYS_H
#define CMD_CTL_COMMANDS_KEYS_H

#include "cmd/flags/args.h"
#include "lib/proto/rpc.pb-c.h"

/* Invalid arguments end the process, as in etcdctl. */
void keys_get(const struct args *a, Etcdserverpb__RangeRequest *ret);
/* If `reads` is true, a missing value is read from standard input. */
void keys_put(const struct args *a, bool reads, Etcdserverpb__PutRequest *ret);
void keys_del(const struct args *a, Etcdserverpb__DeleteRangeRequest *ret);

/* These print a response in the output format "simple" or "fields". */
void keys_print_range(const struct args *a,
                      const Etcdserverpb__RangeResponse *r, bool value_only);
void keys_print_put(const struct args *a, const Etcdserverpb__PutResponse *r);
void keys_print_del(const struct args *a,
                    const Etcdserverpb__DeleteRangeResponse *r);

ProtobufCBinaryData keys_bytes(const char *text);
/* Returns the range end that selects all keys with this prefix. */
ProtobufCBinaryData keys_prefix_end(ProtobufCBinaryData prefix);
/* Returns "\0", the range end that means "no upper bound". */
ProtobufCBinaryData keys_open_end(void);
/* Builds a key range from words[at] and words[at + 1], or from words[at] and
 * the command's --prefix or --from-key. With either flag, an empty key becomes
 * "\0". */
void keys_range(const struct args *a, size_t at, ProtobufCBinaryData *ret_key,
                ProtobufCBinaryData *ret_end);

/* Parses the whole text like Go's ParseInt. On failure, it writes Go's error
 * message to `why` and returns false. */
bool keys_number(const char *text, int base, uint64_t max, uint64_t *ret,
                 char why[256]);

/* Returns how many bytes may be read from standard input for one request. */
size_t keys_input_max(const struct args *a);
[[noreturn]] void keys_refuse_input(void);

#endif
