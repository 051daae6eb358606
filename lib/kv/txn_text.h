/* A transaction as a text, as `etcdctl txn` reads it: lines of compares, of
 * what is done when all of them hold, and of what is done else; each of the
 * three parts, also an empty one, ends with an empty line:
 *
 *   mod("key") > "0"
 *
 *   put key "new value"
 *   get other --prefix
 *
 *   del key
 *
 * It is read line by line, for who types it is told at once what is wrong.
 * Pure. */
#ifndef LIB_KV_TXN_TEXT_H
#define LIB_KV_TXN_TEXT_H

#include "lib/base/arena.h"
#include "lib/base/buf.h"
#include "lib/base/fault.h"
#include "lib/kv/types.h"

enum txn_text_part { TXN_COMPARES, TXN_SUCCESS, TXN_FAILURE, TXN_WHOLE };

/* What etcdctl tells apart by its exit status. */
enum txn_text_mistake {
    TXN_BAD_LINE,  /* it is none of a transaction */
    TXN_BAD_WORDS, /* too many, too few */
    TXN_BAD_CHOICE /* of an order, or a consistency */
};

/* Begins zeroed. */
struct txn_text {
    enum txn_text_part part; /* that the next line belongs to */
    enum txn_text_mistake mistake;
    size_t compares_count, success_count, failure_count;

    /* Private. */
    struct kv_compare *compares;
    struct kv_op *success, *failure;
    struct arena kept;  /* what they borrow from */
    size_t items_count; /* lines and words so far */
};

/* A line without its LF; a CR before that and a byte order mark are ignored.
 * ST_INVALID: the text is etcdctl's; nothing more may be read. */
enum status txn_text_line(struct txn_text *t, struct bytes line,
                          struct fault *reterr) MUST_USE;
/* The input after the last LF.  ST_INVALID: it shows that no line will end,
 * because of the file's encoding or line ends. */
enum status txn_text_check_unended(struct txn_text *t, struct bytes line,
                                   struct fault *reterr) MUST_USE;
/* What was read, borrowed from t. */
struct kv_txn_spec txn_text_spec(const struct txn_text *t);
void txn_text_fini(struct txn_text *t);

/* Appends what became of it, as etcdctl prints it. */
void txn_text_result(struct buf *to, const struct kv_txn_result *result);

#endif
