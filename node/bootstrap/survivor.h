/* Decides whether `keelfs recover` may make this member a single-node cluster
 * (README.md, "Recovery"). The functions that take options block, and keep
 * their state in node_options.survivor. */
#ifndef NODE_BOOTSTRAP_SURVIVOR_H
#define NODE_BOOTSTRAP_SURVIVOR_H

#include "node/bootstrap/join.h"
#include "node/node.h"

struct log_end {
    uint64_t term, index; /* of the last entry */
};

struct survivor_state {
    struct log_end end;
    uint64_t claimant; /* the member whose recovery has begun, or 0 */
};

struct survivor {
    struct join_result who;
    bool is_alone; /* node_start() has removed the others, even if it failed */
};

/* Changes nothing, and appends a line for each of the other members. If the
 * member runs and does not respond, only node_start() can check them.
 *   ST_EXISTS  a quorum is reachable */
enum status survivor_check(const struct node_options *o, struct buf *ret_others,
                           struct fault *reterr) MUST_USE;
/* Claims the running members, before this one stops. */
enum status survivor_claim(const struct node_options *o,
                           struct fault *reterr) MUST_USE;
/* Checks and claims them again, once node_start() has read the WAL. */
enum status survivor_confirm(const struct node_options *o, struct log_end end,
                             struct fault *reterr) MUST_USE;
/* Withdraws the claims after a failure. */
void survivor_release(const struct node_options *o);

/* Serves the requests of the functions above, and ignores any other.
 * join_answer() completes the response. */
void survivor_answer(struct survivor_state *s, struct log_end end,
                     uint64_t cluster_id, struct bytes request, struct buf *to);

#endif
