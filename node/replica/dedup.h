/* Deduplicates forwarded proposals. A follower may resend a proposal and the
 * network may duplicate it, so the leader remembers the request IDs (`ticket`
 * in struct store_stamp) that it has accepted in its term.
 *
 * A member numbers its requests consecutively, from a random value at each
 * start (node/replica/pending.h). So the leader keeps a sliding window of bits
 * for each incarnation (one run) of a member. IDs older than the window count
 * as accepted, because no request is retried for that long. */
#ifndef NODE_REPLICA_DEDUP_H
#define NODE_REPLICA_DEDUP_H

#include <stddef.h>
#include <stdint.h>

#define DEDUP_WINDOW_SIZE ((uint64_t)1 << 20) /* request IDs in one window */
/* The limit on the number of windows. Beyond it, the least recently used window
 * is dropped. */
#define DEDUP_WINDOWS_MAX 64

struct dedup_window;

struct taken {
    struct dedup_window
        *windows[DEDUP_WINDOWS_MAX]; /* most recently used first */
    size_t count;
};

/* Records a request ID. Returns false if it is a duplicate. */
bool taken_add(struct taken *t, uint64_t member, uint64_t ticket);
/* Undoes taken_add() for a proposal that was refused after all. */
void taken_remove(struct taken *t, uint64_t member, uint64_t ticket);
/* Forgets all IDs and frees the memory, for a new term or at shutdown. */
void taken_clear(struct taken *t);

#endif
