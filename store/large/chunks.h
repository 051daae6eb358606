/* Large values, stored as lists of chunks that the versions of a key share
 * (store-S15). Identifiers call a chunk a "piece".
 *
 * Each chunk is a row, under a number that is never reused. A version's row
 * holds the list of chunks instead of the value. If a put specifies which part
 * of the value is unchanged (store_splice), the new version refers to the old
 * version's chunks, and only the new bytes are written.
 *
 * From format 3 on, an append extends the last chunk, and older versions refer
 * to a prefix of that chunk. A list may also begin with a nested list
 * (append.c). From format 5 on, an entry may be any slice of a chunk
 * (slices.c).
 *
 * Each chunk in the file has a count of the references from versions, nested
 * lists and staged values. A flush updates the counts, and deletes a chunk with
 * its last reference (refcount.c). */
#ifndef STORE_LARGE_CHUNKS_H
#define STORE_LARGE_CHUNKS_H

#include "lib/base/codec.h"
#include "store/internal.h"

/* With LMDB's header and the store's, a chunk of this size fills whole
 * pages. */
#define PIECE_SIZE_MAX STORE_PIECE_MAX

struct piece {
    uint64_t id;
    uint64_t size; /* bytes of the value that this entry covers; never 0 */
    /* The checksum of the covered bytes or, if is_list is set, of the encoded
     * list. */
    uint32_t crc;
    bool is_list;
    /* For a slice: where the covered bytes begin in the chunk, and the chunk's
     * size when it was first split. Both are 0 in other entries. */
    uint32_t offset, chunk_size;
};

static inline bool piece_is_slice(const struct piece *p)
{
    return p->chunk_size != 0;
}

static inline uint32_t piece_chunk_size(const struct piece *p)
{
    return piece_is_slice(p) ? p->chunk_size : (uint32_t)p->size;
}

/* --- encoding lists of chunks --- */

void pieces_write(struct buf *to, const struct piece *p);
/* Reads the next entry. Returns false at the end, or with r->failed set if the
 * entry is malformed. */
bool pieces_read(struct reader *r, struct piece *ret);
/* Whether the list is well-formed, and its chunks add up to `size` bytes. */
bool pieces_are_valid(struct bytes list, uint64_t size);

/* --- reading chunked values --- */

/* Returns a chunk's verified bytes. They are borrowed from a memtable or the
 * mapped file, or joined in the arena if parts of the chunk are in more than
 * one of these. */
enum status piece_find(const struct store *s, struct arena *a,
                       const struct piece *p, struct bytes *ret,
                       struct fault *reterr) MUST_USE;
/* Returns the chunk's current length, including all appends. */
enum status piece_length(const struct store *s, uint64_t id, size_t *ret,
                         struct fault *reterr) MUST_USE;
/* Expands the nested lists in a version's chunk list. The caller must have
 * verified the list's checksum. The new list is allocated in the arena. */
enum status value_flatten(const struct store *s, struct arena *a,
                          struct bytes key, struct version *v,
                          struct fault *reterr) MUST_USE;
/* Sets v->value to the whole value, with its checksums verified. A chunked
 * value is assembled in the arena. */
enum status value_whole(const struct store *s, struct arena *a,
                        struct bytes key, struct version *v,
                        struct fault *reterr) MUST_USE;

/* Returns the part of the value that `spec` requests, and its offset
 * (part.c). */
enum status value_part(const struct store *s, struct arena *a,
                       const struct kv_range_spec *spec, struct version v,
                       struct bytes *ret, uint64_t *ret_offset,
                       struct fault *reterr) MUST_USE;

/* Verifies the checksum of every chunk in the file. */
enum status pieces_check(const struct store *s, const atomic_bool *stop,
                         struct fault *reterr) MUST_USE;

/* --- rows: in the database `leases`, under the unused lease ID 0 --- */

#define PIECE_KEY_SIZE 17u
enum piece_row { PIECE_DATA = 1, PIECE_COUNT = 2 };
void piece_key_write(uint8_t *to, enum piece_row row, uint64_t id);
bool piece_key_read(struct bytes key, enum piece_row *ret_row,
                    uint64_t *ret_id);
/* Returns the head of a PIECE_DATA row, which records whether the row holds a
 * nested list. */
static inline struct bytes piece_head(bool is_list)
{
    return is_list ? bytes_of("\1") : BYTES_NONE;
}
/* Finds a PIECE_DATA row, without verifying its value. Returns ST_CORRUPT if
 * the row is missing. */
enum status piece_row_find(const struct tree *t, uint64_t id, struct row *ret,
                           struct fault *reterr) MUST_USE;

/* --- building a value while a command is applied --- */

struct apply;
/* Builds the value of a put that reuses parts of the old value (store_splice),
 * and sets the value fields of `ret`. The splice must have been validated.
 * `prev` is the key's live version, or NULL. */
enum status value_splice(struct apply *a, const struct kv_put *put,
                         const struct version *prev,
                         struct version *ret) MUST_USE;

/* Returns the size of the value that the put writes, with the parts that it
 * takes from the old value or from an upload. */
static inline uint64_t put_value_size(const struct kv_put *put)
{
    const struct store_splice *p = put->splice;
    return put->value.size +
           (p != NULL
                ? p->head + (p->staged != 0 ? p->staged_size : 0) + p->tail
            : put->behind != 0 ? put->behind_size
                               : 0);
}

/* --- append.c (format 3) --- */

/* A value shorter than this is stored in its version's row instead of in
 * chunks, even if it grew by an append. */
#define APPENDED_SIZE_MIN 64u
/* A file of at least this size is stored in chunks from the start, so that the
 * first append does not copy it. */
#define FILE_PIECED_MIN 2048u

/* Sets the value of `ret` to the concatenation of the value of `prev`, which
 * must be verified, the chunks of `staged` (if not NULL), and `more`. */
struct staged;
enum status value_append(struct apply *a, const struct version *prev,
                         const struct staged *staged, struct bytes more,
                         struct version *ret) MUST_USE;

/* --- slices.c (format 5) --- */

/* Sets the value of `ret` to that of `prev` with the put's patch applied. */
enum status value_patch(struct apply *a, const struct kv_put *put,
                        struct version prev, const struct staged *staged,
                        struct version *ret) MUST_USE;
/* Writes the checksum of a chunked value into the times of its attributes. */
void version_set_times_sum(struct apply *a, struct version *v);

/* --- delta.c --- */

/* Finds the longest prefix and suffix that `value` shares with the version's
 * value, and sets them as the splice's head and tail. Unless `patch` is NULL,
 * a change other than an append may become a patch (store_find_splice()). */
enum status value_compare(const struct store *s, struct bytes key,
                          struct version v, struct bytes value,
                          struct kv_patch *patch, struct store_splice *ret,
                          struct fault *reterr) MUST_USE;

/* --- staged.c: values that are being uploaded through the log --- */

struct command;
struct staged {
    uint64_t member, id;
    uint64_t size;
    uint32_t crc;
    struct bytes list; /* the value's encoded list of chunks */
};
/* Reads the next entry of the record `staged`. Returns false at the end, or
 * with r->failed set if the record is malformed. */
bool staged_read(struct reader *r, struct staged *ret);
/* Returns false if there is no such staged value. ret->list is valid until a
 * staged value changes. */
bool staged_find(const struct store *s, uint64_t member, uint64_t id,
                 struct staged *ret);
/* Removes a staged value. Its chunks remain if versions refer to them. */
void staged_remove(struct store *s, uint64_t member, uint64_t id);
enum status staged_apply(struct store *s, const struct command *c);

#endif
