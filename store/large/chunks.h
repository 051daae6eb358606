/* Large values: kept as a list of pieces, which the versions of a key share.
 *
 * A piece is a row of its own under a number that is never given again.  A
 * version's row has the list in the place of the value.  Where a put says which
 * part of the value stays (store_splice), the new version names the pieces that
 * the old one has, and only what is new is written.
 *
 * Each piece in the file has the number of those that name it: rows of
 * versions, and stagings.  The flush that changes these counts them, and takes
 * a piece away with the last (refcount.c).
 */
#ifndef STORE_LARGE_CHUNKS_H
#define STORE_LARGE_CHUNKS_H

#include "lib/base/codec.h"
#include "store/internal.h"

/* With LMDB's and our own head it fills whole pages. */
#define PIECE_SIZE_MAX STORE_PIECE_MAX

struct piece {
    uint64_t id;
    uint32_t size; /* at least 1 */
    uint32_t crc;  /* of its bytes */
};

/* --- lists, as bytes --- */

void pieces_write(struct buf *to, const struct piece *p);
/* The next one; false at the end, or when it cannot be read (see r). */
bool pieces_read(struct reader *r, struct piece *ret);
/* Whether these are pieces of so many bytes in all. */
bool pieces_are_valid(struct bytes list, uint64_t size);

/* --- reading --- */

/* The bytes of a piece, verified; from memtables or the map. */
enum status piece_find(const struct store *s, const struct piece *p,
                       struct bytes *ret, struct fault *reterr) MUST_USE;
/* Makes of the version one that has its whole value, verified, as small ones
 * do: in the arena where it was in pieces. */
enum status value_whole(const struct store *s, struct arena *a,
                        struct bytes key, struct version *v,
                        struct fault *reterr) MUST_USE;

/* All pieces in the file, each once. */
enum status pieces_check(const struct store *s, const atomic_bool *stop,
                         struct fault *reterr) MUST_USE;

/* --- rows, in the database `leases` under the id 0 that no lease has --- */

#define PIECE_KEY_SIZE 17u
enum piece_row { PIECE_DATA = 1, PIECE_COUNT = 2 };
void piece_key_write(uint8_t *to, enum piece_row row, uint64_t id);
bool piece_key_read(struct bytes key, enum piece_row *ret_row,
                    uint64_t *ret_id);

/* --- making a value, in apply --- */

struct apply;
/* The value of a put with a splice, which was validated; `prev` is what the key
 * has, NULL: nothing. Sets what a version has of its value. */
enum status value_splice(struct apply *a, const struct kv_put *put,
                         const struct version *prev,
                         struct version *ret) MUST_USE;

/* --- staged.c: values on their way through the log --- */

struct command;
struct staged {
    uint64_t member, id;
    uint64_t size;
    uint32_t crc;
    struct bytes list; /* of its pieces */
};
/* False at the end, or when the record cannot be read (see r). */
bool staged_read(struct reader *r, struct staged *ret);
/* False: there is none. Borrowed until it changes. */
bool staged_find(const struct store *s, uint64_t member, uint64_t id,
                 struct staged *ret);
/* Ends it; its pieces stay with those that name them. */
void staged_remove(struct store *s, uint64_t member, uint64_t id);
/* Of all records only that one is left. */
void staged_keep_only(struct state_records *records);
enum status staged_apply(struct store *s, const struct command *c);

#endif
