/* A member's connection to its cluster's witness. It carries the replica's
 * requests, and keeps the witness's list of members up to date.
 *
 * Threads: only the event loop may use a channel. */
#ifndef NODE_WITNESS_CHANNEL_H
#define NODE_WITNESS_CHANNEL_H

#include "lib/net/loop.h"
#include "raft/witness.h"

struct replica;
struct witness_channel;
struct witness_members;

/* `key_file` has the key by which the witness knows this member. */
enum status witness_channel_new(struct loop *loop, struct replica *replica,
                                const char *key_file,
                                struct witness_channel **ret,
                                struct fault *reterr) MUST_USE;
/* The other functions accept NULL, the channel of a member without such a key.
 */
void witness_channel_free(struct witness_channel *ch);

/* Call this whenever the replica's membership may have changed. */
void witness_channel_update(struct witness_channel *ch);
/* Sends the request to the witness with that ID, or loses it. */
void witness_channel_ask(struct witness_channel *ch, uint64_t witness,
                         const struct raft_witness_request *request);
/* Delivers the list, even while Raft does not use the witness. */
void witness_channel_set_members(struct witness_channel *ch,
                                 const struct witness_members *members);

#endif
