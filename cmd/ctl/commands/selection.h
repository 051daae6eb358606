/* The keys that an argument of `log`, `diff` or `revert` selects.
 *
 * The argument is a key if that key exists or has history. Otherwise, it may be
 * a path on a mount: a file selects its key, and a directory all keys in it. */
#ifndef CMD_CTL_COMMANDS_SELECTION_H
#define CMD_CTL_COMMANDS_SELECTION_H

#include <stdbool.h>

#include "lib/base/buf.h"
#include "lib/proto/rpc.pb-c.h"

enum selection_kind {
    SELECT_KEY,
    SELECT_PREFIX,
    SELECT_DIRECTORY /* a prefix that ends in '/', from a path below a mount */
};

struct selection {
    const char *argument;
    enum selection_kind kind;
    struct bytes key;
    ProtobufCBinaryData from, end; /* the range, as requests state it */
};

struct selection_options {
    enum selection_kind of_key;  /* what a key selects: itself, or a prefix */
    enum selection_kind of_file; /* the same for a file's path */
    /* A path that was a directory at this revision selects that directory. May
     * be 0. */
    int64_t revision;
};

/* Needs a session. Ends the process if the path belongs to another cluster. */
struct selection selection_of(const char *argument,
                              const struct selection_options *options);

/* Returns NULL if a selected key exists or has history, and otherwise a message
 * that says so. It may have to search the whole history. */
const char *selection_why_unknown(const struct selection *s);

#endif
