/* Large values: kept as a list of pieces, which the versions of a key share.
 *
 * A piece is a row of its own under a number that is never given again.  A
 * version's row has the list in the place of the value.  Where a put says which
 * part of the value stays (store_splice), the new version names the pieces that
 * the old one has, and only what is new is written.
 *
 * From format 3 on an append extends the last piece, of which older versions
 * name a prefix, and a list may begin with a piece that is itself a list
 * (append.c).
 *
 * Each piece in the file has the number of those that name it: rows of
 * versions, lists, and stagings.  The flush that changes these counts them, and
 * takes a piece away with the last (refcount.c).
 */
#ifndef STORE_LARGE_CHUNKS_H
#define STORE_LARGE_CHUNKS_H

#include "lib/base/codec.h"
#include "store/internal.h"

/* With LMDB's and our own head it fills whole pages. */
#define PIECE_SIZE_MAX STORE_PIECE_MAX

struct piece {
    uint64_t id;
    uint64_t size; /* bytes of the value that it stands for; at least 1 */
    uint32_t crc;  /* of those bytes; if is_list, of the list */
    bool is_list;
};

/* --- lists, as bytes --- */

void pieces_write(struct buf *to, const struct piece *p);
/* The next one; false at the end, or when it cannot be read (see r). */
bool pieces_read(struct reader *r, struct piece *ret);
/* Whether these are pieces of so many bytes in all. */
bool pieces_are_valid(struct bytes list, uint64_t size);

/* --- reading --- */

/* The bytes of a piece, verified: from a memtable or the map, or in the arena
 * if several of them hold a part. */
enum status piece_find(const struct store *s, struct arena *a,
                       const struct piece *p, struct bytes *ret,
                       struct fault *reterr) MUST_USE;
/* How long the piece is by now. */
enum status piece_length(const struct store *s, uint64_t id, size_t *ret,
                         struct fault *reterr) MUST_USE;
/* Replaces the checked list of a version in pieces by one without nested lists,
 * in the arena. */
enum status value_flatten(const struct store *s, struct arena *a,
                          struct bytes key, struct version *v,
                          struct fault *reterr) MUST_USE;
/* Makes of the version one that has its whole value, verified, as small ones
 * do: in the arena where it was in pieces. */
enum status value_whole(const struct store *s, struct arena *a,
                        struct bytes key, struct version *v,
                        struct fault *reterr) MUST_USE;

/* part.c: the part of the value that `spec` asks for, and where it begins. */
enum status value_part(const struct store *s, struct arena *a,
                       const struct kv_range_spec *spec, struct version v,
                       struct bytes *ret, uint64_t *ret_offset,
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
/* The head of a PIECE_DATA row. */
static inline struct bytes piece_head(bool is_list)
{
    return is_list ? bytes_of("\1") : BYTES_NONE;
}
/* Finds a PIECE_DATA row, without checking its value. ST_CORRUPT: missing. */
enum status piece_row_find(const struct tree *t, uint64_t id, struct row *ret,
                           struct fault *reterr) MUST_USE;

/* --- making a value, in apply --- */

struct apply;
/* The value of a put with a splice, which was validated; `prev` is what the key
 * has, NULL: nothing. Sets what a version has of its value. */
enum status value_splice(struct apply *a, const struct kv_put *put,
                         const struct version *prev,
                         struct version *ret) MUST_USE;

/* --- append.c (format 3) --- */

/* A shorter value stays in its version's row, even if it grew by an append. */
#define APPENDED_SIZE_MIN 64u
/* A file of this size is stored in pieces at once, so that the first append
 * does not copy it. */
#define FILE_PIECED_MIN 2048u

/* Sets the value of `ret` to that of `prev` (checked), followed by
 * the staged pieces (NULL: none) and `more`. */
struct staged;
enum status value_append(struct apply *a, const struct version *prev,
                         const struct staged *staged, struct bytes more,
                         struct version *ret) MUST_USE;

/* --- delta.c --- */

/* Sets the head and the tail that `value` shares with the version's value. */
enum status value_compare(const struct store *s, struct bytes key,
                          struct version v, struct bytes value,
                          struct store_splice *ret,
                          struct fault *reterr) MUST_USE;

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
enum status staged_apply(struct store *s, const struct command *c);

#endif
