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

/* What a member says about itself. Only a cluster with a witness asks for more
 * than `end`. */
struct survivor_facts {
    struct log_end end;
    int64_t revision;
    bool has_leader;
    bool has_lost_entries; /* of a damaged WAL (node/mend.h) */
};

struct survivor_state {
    struct log_end end;
    uint64_t claimant; /* the member whose recovery has begun, or 0 */
};

enum survivor_witness {
    SURVIVOR_NO_WITNESS,
    SURVIVOR_WITNESS_SILENT, /* or it refuses this member */
    SURVIVOR_WITNESS_ASKED,
    SURVIVOR_WITNESS_RETIRED
};

struct survivor {
    /* The caller sets these two, for a cluster with a witness: the names of the
     * members that the operator has switched off, and this machine's key. */
    const char *switched_off, *key_file;

    struct join_result who;
    int64_t revision; /* of this member; its WAL may have later ones */
    bool was_running; /* this member's server, at survivor_check() */
    /* The members run, but can elect no leader, because each lacks committed
     * entries: a WAL was damaged, or a disk was restored. */
    bool is_deadlocked;
    enum survivor_witness witness;
    struct raft_witness_record record; /* zeros unless it was asked */
    struct fault witness_fault; /* why it was not asked, or not retired */
    bool is_alone; /* node_start() has removed the others, even if it failed */
};

/* Changes nothing, and appends a line for each of the other members. If the
 * member runs and does not respond, only node_start() can check them.
 *   ST_EXISTS  a quorum is reachable
 *   ST_BUSY    as in survivor_ask_witness(), among other reasons */
enum status survivor_check(const struct node_options *o, struct buf *ret_others,
                           struct fault *reterr) MUST_USE;
/* Claims the running members, before this one stops. */
enum status survivor_claim(const struct node_options *o,
                           struct fault *reterr) MUST_USE;
/* Checks and claims them again, once node_start() has read the WAL. Then it
 * retires the witness. */
enum status survivor_confirm(const struct node_options *o,
                             const struct survivor_facts *own,
                             struct fault *reterr) MUST_USE;
/* Withdraws the claims after a failure. */
void survivor_release(const struct node_options *o);

/* Serves the requests of the functions above, and ignores any other.
 * join_answer() completes the response. */
void survivor_answer(struct survivor_state *s,
                     const struct survivor_facts *facts, uint64_t cluster_id,
                     struct bytes request, struct buf *to);

#endif
