/* Members' states compared after compactions.
 *
 *   leader -> others   HASH_ASK number, revision, index
 *   other -> leader    HASH_ANSWER number, status, hash
 *
 * After a compaction the leader asks everybody for the hash of the state at the
 * compacted revision (store/hash/hashes.h, STATE), and computes its own: what
 * was compacted is the same everywhere, whenever each gets to it.  `index` is
 * an entry with which the revision is there.  Who differs from a majority gets
 * the CORRUPT alarm (verdict.h).  One at a time, at most one in a minute;
 * whoever has compacted further by the time it is asked has no answer.  With
 * node_options.compare_ms it asks about the newest revision, too, as often as
 * that says.
 *
 * What is lost does no harm: who has not answered is asked again every ten
 * seconds, and takes no notice while he computes.  Who says that he has no hash
 * (that may have cost him reading all there is) is not.
 */
#ifndef NODE_ADMIN_CHECK_H
#define NODE_ADMIN_CHECK_H

#include "lib/kv/admin.h"
#include "node/admin/verdict.h"
#include "raft/types.h"

#define CHECK_MEMBERS_MAX 256

struct upkeep;

struct check {
    /* As the leader. */
    int64_t seen; /* the compact revision that was looked at last */
    bool due;     /* to be compared */
    int64_t every_ns, timed_ns; /* and by time: from then on; 0: never */
    bool asking;                /* under way */
    int64_t revision;
    uint64_t number;  /* of the question */
    int64_t next_ns;  /* not before */
    int64_t again_ns; /* who has not answered is asked again then */
    int64_t until_ns; /* no answer counts after that */
    struct verdict_vote votes[CHECK_MEMBERS_MAX];
    size_t votes_count;
    struct admin_hash own;
    bool own_out;

    /* As one who is asked. */
    struct admin_hash asked;
    bool asked_out;
    uint64_t asked_by, asked_number;

    /* Alarms that follow. */
    struct admin_alarm alarm;
    bool alarm_out;
};

void check_tick(struct upkeep *u, int64_t now_ns);
/* Frames without their topics. */
void check_on_ask(struct upkeep *u, uint64_t from, struct bytes body);
void check_on_answer(struct upkeep *u, uint64_t from, struct bytes body);

#endif
