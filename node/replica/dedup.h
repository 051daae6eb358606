/* What a leader has taken of others' proposals in its term, by their tickets
 * (struct store_stamp): who has not heard of one sends it again, and a network
 * may double it, but it becomes one entry.
 *
 * A member counts its tickets, from a random number on at each start
 * (node/replica/pending.h).  So they are kept as bits, in a window for each of
 * its lives that moves on with them; what is behind it counts as taken: nobody
 * asks for so long.
 */
#ifndef NODE_REPLICA_DEDUP_H
#define NODE_REPLICA_DEDUP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define TAKEN_WINDOW    ((uint64_t)1 << 20) /* tickets */
#define TAKEN_LIVES_MAX 64 /* then the one that was silent longest goes */

struct taken_life;

struct taken {
    struct taken_life *lives[TAKEN_LIVES_MAX]; /* the latest first */
    size_t count;
};

/* False: it was there. */
bool taken_add(struct taken *t, uint64_t member, uint64_t ticket);
/* It was not taken after all; one that was added. */
void taken_remove(struct taken *t, uint64_t member, uint64_t ticket);
/* For another term, and at the end. */
void taken_clear(struct taken *t);

#endif
