/* Keeps the names of a linked file equal (store-S21).
 *
 * Each operation changes only the keys that it names, and notes here which
 * files it has touched. At the end of the command, links_finish() gives every
 * name of those files a version with the file's final value, attributes and
 * link count. */
#ifndef STORE_MVCC_LINKS_H
#define STORE_MVCC_LINKS_H

#include "store/apply.h"

/* Creates a hard link, which is requested as a move with kv_move.link set. */
enum status links_add(struct apply *a, const struct kv_move *m,
                      int64_t *ret_added) MUST_USE;
/* Sets the link field of a put's version `v`. `prev` is NULL for a new key. */
enum status links_put(struct apply *a, const struct kv_put *put,
                      const struct version *prev, struct version *v) MUST_USE;
/* Sets the link field of the version that a move puts at `key`. `source` is the
 * live version of the key v->other. */
enum status links_arrive(struct apply *a, struct bytes key,
                         const struct version *source,
                         struct version *v) MUST_USE;
/* Notes that the key's live version is deleted, replaced or, if `moves` is set,
 * moved away. */
enum status links_leave(struct apply *a, struct bytes key,
                        const struct version *live, bool moves) MUST_USE;
enum status links_finish(struct apply *a) MUST_USE;

#endif
