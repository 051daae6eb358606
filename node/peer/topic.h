/* What members say to each other beside raft's messages: frames of the links
 * (lib/net/peer/peer.h) that begin with a topic.
 *
 *   frame    u8 topic, body
 *
 * node/peer/README.md has who sends what to whom, and the
 * rules. */
#ifndef NODE_PEER_TOPIC_H
#define NODE_PEER_TOPIC_H

#include "lib/base/bytes.h"

enum topic {
    TOPIC_LEASES = 0, /* questions and answers: leader_rpc.c */

    TOPIC_STATE_BEGIN = 1, /* a whole state: transfer.h */
    TOPIC_STATE_DATA = 2,
    TOPIC_STATE_END = 3,
    TOPIC_STATE_TAKEN = 4,
    TOPIC_STATE_FAILED = 5,
    TOPIC_STATE_RESUME = 6,
    TOPIC_STATE_AT = 7,

    TOPIC_ORDERS = 16, /* changes of members: leader_rpc.c */

    TOPIC_HASH_ASK = 32, /* states compared: check.h */
    TOPIC_HASH_ANSWER = 33,

    TOPIC_NEW = 128,         /* from here on */
    TOPIC_READ_LEASES = 128, /* read_lease_frames.c */
    TOPIC_DISK_FULL = 129,   /* no body; links.c */
    TOPIC_NONE = 256         /* a raft message, or nothing */
};

/* Urgent ones travel among raft's messages, all others on a stream of their
 * own, where a state may be on its way. */
static inline bool topic_is_urgent(enum topic t)
{
    return t == TOPIC_LEASES || t >= TOPIC_NEW;
}

/* Of a frame of either stream.  Raft's messages (lib/proto/raft.proto) begin
 * with the tag of a field: 8 to 127. */
static inline enum topic topic_of(struct bytes frame, bool is_urgent)
{
    const enum topic t = frame.size > 0 ? frame.data[0] : TOPIC_NONE;
    return topic_is_urgent(t) == is_urgent ? t : TOPIC_NONE;
}

#endif
