/* The keys that an argument of `log`, `diff` or `revert` selects.
 *
 * The argument is a key if that key exists or has history. Otherwise, it may be
 * a path on a mount: a file selects its key, and a directory all keys in it. */
#ifndef CMD_HISTORY_SELECTION_H
#define CMD_HISTORY_SELECTION_H

#include "cmd/flags/args.h"
#include "cmd/history/revision.h"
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
    ProtobufCBinaryData from, end; /* the key and range_end for requests */
    /* `from` and `end` cover only a part of the prefix `key`, as a role may. */
    bool is_partial;
    /* For a file's path, the prefix that a directory there would have. */
    struct bytes directory;
    /* If the argument is a key and also a path with history, what that path
     * selects. Otherwise NULL. */
    const struct selection *as_path;
};

struct selection_options {
    /* Whether an argument that is a key selects only that key, or is a
     * prefix. */
    enum selection_kind of_key;
    /* Whether an argument that is a file's path selects only its key, or is a
     * prefix. */
    enum selection_kind of_file;
};

struct selection select_keys(const char *argument, struct bytes key,
                             enum selection_kind kind);
/* Whether the key lies between s->from and s->end. */
bool selection_has_key(const struct selection *s, struct bytes key);
/* Reads the first selected key. Returns NULL if the user may not read the keys,
 * or if the revision is not available: the command reports that later. */
const Etcdserverpb__RangeResponse *
selection_read_first(const struct selection *s, int64_t revision);
/* Returns the request that selection_read_first() sends. */
Etcdserverpb__RangeRequest selection_first_request(const struct selection *s,
                                                   int64_t revision);

/* Resolves the argument. Call session_begin() first. If it is both a key and a
 * path, says that it is taken as the key. Ends the process if it is a path on
 * a mount of another cluster, unless it is also a key and the user has chosen
 * the endpoints. */
struct selection selection_of(const struct args *a, const char *argument,
                              const struct selection_options *options);

/* If `s` is a path that was a directory at that revision, selects all keys in
 * the directory instead. */
void selection_widen(struct selection *s, int64_t revision);
/* Returns the revision as revision_find() does, and widens `s` for it. */
int64_t selection_revision(struct selection *s,
                           const struct revision_argument *r);

/* If `s` selects a directory by its path, such as "a/", sets *ret to the key
 * "a" that a file at that path would have. That key is outside the range
 * s->from to s->end. Returns false for other selections, or if the user may not
 * read the key. */
bool selection_file_key(const struct selection *s, ProtobufCBinaryData *ret);

/* Returns NULL if a selected key exists or has history. Otherwise returns a
 * message that the argument has no history. This may search the whole
 * history. */
const char *selection_why_unknown(const struct selection *s);
/* Prints that message, if there is one. */
void selection_warn_if_unknown(const struct selection *s);

/* If `s` is a single key that ends in '/', selects all keys with that prefix.
 * Returns false otherwise, or if the user may not read those keys. */
bool selection_below(const struct selection *s, struct selection *ret);

#endif
