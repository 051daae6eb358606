/* What memory has of the store's file, and threads that read what it lacks.
 *
 * The loop is not held by the disk: a read asks first, and what is missing is
 * read here; it is in the page cache then, where the loop finds it.  Nothing
 * read here is looked at, so nothing has to be the same when it has come: the
 * file may have been replaced, the call given up.
 *
 * Asking costs system calls.  None is made as long as the loop has not been
 * held for a second, and a page that memory has is asked about once a
 * second.
 */
#ifndef NODE_PREFETCH_H
#define NODE_PREFETCH_H

#include "lib/net/loop.h"
#include "store/store.h"

struct fetcher;

struct fetcher *fetcher_new(struct loop *loop,
                            void (*fetched)(void *arg, uint64_t number),
                            void *arg);
/* Waits for reads under way. NULL is fine. */
void fetcher_free(struct fetcher *f);

/* In each turn of the loop. */
void fetcher_turn(struct fetcher *f, int64_t now_ns);
/* NULL: there is no need to ask. */
struct store_memory *fetcher_memory(struct fetcher *f);
/* Reads what was asked for in vain since the last call; fetched() comes with
 * the number, on the loop, never from in here. */
void fetcher_fetch(struct fetcher *f, const struct store *s, uint64_t number);

#endif
