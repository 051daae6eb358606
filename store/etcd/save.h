/* The state as a snapshot that etcd's tools and servers take: a bbolt file and
 * its SHA-256.  What only keelfs knows is in a bucket of its own, which etcd
 * leaves alone, so that nothing is lost on the way back
 * (docs/internals/FORMATS.md, "Snapshot files").
 *
 * The whole file is a function of the view and of what begin was given.
 */
#ifndef STORE_ETCD_SAVE_H
#define STORE_ETCD_SAVE_H

#include "store/etcd/member.h"
#include "store/store.h"

struct etcd_save;

/* Takes a view of what is durable, as store_export_begin(), with its rules.
 * Loop thread; does not block.  The members are copied.  unflushed: as in
 * store_scan_begin(). */
enum status etcd_save_begin(struct store *s, bool unflushed, int64_t made_ns,
                            const struct etcd_member *members, size_t count,
                            struct etcd_save **ret,
                            struct fault *reterr) MUST_USE;
/* Appends the next piece of the file; *ret_done: there is none
 * after it.  On any one thread at a time; blocks.  After a failure it can only
 * be freed.
 *   ST_TOO_LARGE  users or roles exceed the limits of etcd's format
 *   ST_CORRUPT, ST_IO */
enum status etcd_save_next(struct etcd_save *s, struct buf *to, bool *ret_done,
                           struct fault *reterr) MUST_USE;
/* Bytes that are still to come; before the first piece a guess, and never less
 * than 1 until the last one was given out. */
uint64_t etcd_save_remaining(const struct etcd_save *s);
void etcd_save_free(struct etcd_save *s); /* NULL is fine */

#endif
