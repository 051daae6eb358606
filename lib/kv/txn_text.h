/* Parses a transaction in the syntax of `etcdctl txn`.  It has three parts: the
 * compares, the operations to run if all compares hold, and the operations to
 * run otherwise.  An empty line ends each part, even a part without lines:
 *
 *   mod("key") > "0"
 *
 *   put key "new value"
 *   get other --prefix
 *
 *   del key
 *
 * A mount also accepts the following (docs/reference/CONTROL.md):
 *
 *   mod("dir/", "dir0") < "7"
 *
 *   put --mode=0640 --uid=0 --gid=4 --xattr=user.note=6869 dir/file value
 *   put --mode=0777 --symlink dir/link file
 *   get --stat dir/other
 *
 * The text is parsed line by line, so that an interactive user sees an error at
 * once.  The parser does no I/O. */
#ifndef LIB_KV_TXN_TEXT_H
#define LIB_KV_TXN_TEXT_H

#include "lib/base/arena.h"
#include "lib/base/buf.h"
#include "lib/base/fault.h"
#include "lib/kv/types.h"

enum txn_text_part { TXN_COMPARES, TXN_SUCCESS, TXN_FAILURE, TXN_WHOLE };

/* The kinds of error that etcdctl distinguishes by its exit status. */
enum txn_text_mistake {
    TXN_BAD_LINE,  /* the line cannot be parsed */
    TXN_BAD_WORDS, /* an operation has wrong arguments */
    TXN_BAD_CHOICE /* unknown sort order, sort target or consistency */
};

/* The parser's state, which the caller initializes with zeros. */
struct txn_text {
    bool is_for_mount;       /* the caller sets it before each line */
    enum txn_text_part part; /* the part that the next line belongs to */
    enum txn_text_mistake mistake;
    size_t compares_count, success_count, failure_count;
    struct kv_compare *compares;
    struct kv_op *success, *failure;
    /* Some put has --mode. The owners in its record are local IDs. */
    bool has_modes;
    /* All gets of the second part have --stat, or none. */
    bool has_stats, has_plain_gets;
    struct arena arena; /* owns the keys and values */
    size_t items_count; /* number of lines and arguments parsed so far */
};

/* Parses a line without its LF.  A trailing CR and a byte order mark are
 * ignored.  After ST_INVALID, whose message is etcdctl's, no more lines may be
 * passed. */
enum status txn_text_line(struct txn_text *t, struct bytes line,
                          struct fault *reterr) MUST_USE;
/* Checks `line`, the input that follows the last LF. Returns ST_INVALID if it
 * shows that the input has the wrong encoding or CR line endings. */
enum status txn_text_check_unended(struct txn_text *t, struct bytes line,
                                   struct fault *reterr) MUST_USE;
/* Returns the parsed transaction, which borrows from t. */
struct kv_txn_spec txn_text_spec(const struct txn_text *t);
void txn_text_fini(struct txn_text *t);

/* Appends the transaction's result as etcdctl prints it. */
void txn_text_result(struct buf *to, const struct kv_txn_result *result);
typedef void txn_text_stat(void *arg, struct buf *to,
                           const struct kv_range_spec *get,
                           const struct kv_range_result *found);
/* The same for the result of `t`, with put_stat() for each `get --stat`. */
void txn_text_result_of(struct buf *to, const struct txn_text *t,
                        const struct kv_txn_result *result,
                        txn_text_stat *put_stat, void *arg);

#endif
