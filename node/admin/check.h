/* Compares the members' states, to find one that has diverged.
 *
 *   leader -> others   HASH_ASK number, revision, index; from version 5 on,
 *                      whether that revision is the newest at that index
 *   other -> leader    HASH_ANSWER number, status, hash
 *
 * Each member hashes its state at the revision (store/hash/hashes.h, STATE),
 * once it has flushed the entry at `index`. A member that differs from a
 * majority gets the alarm CORRUPT (verdict.h). The leader compares:
 *
 *   - the newest revision, when a member has connected since the last time;
 *   - the newest revision every five minutes, if it has changed, or as often as
 *     node_options.compare_ms says;
 *   - the compact revision after a compaction, at most once a minute.
 *
 * A hash reads all live keys, so comparisons of a large store are further
 * apart.
 *
 * A request is repeated every ten seconds, until the member answers or
 * disconnects. A member that has compacted further answers without a hash.
 */
#ifndef NODE_ADMIN_CHECK_H
#define NODE_ADMIN_CHECK_H

#include "lib/kv/admin.h"
#include "node/admin/verdict.h"
#include "raft/types.h"

#define CHECK_MEMBERS_MAX 256

struct upkeep;

struct check {
    /* The last comparison of the newest revision, in any role. Members that
     * connected after checked_ns are yet to be compared. */
    int64_t checked_ns, checked_revision;
    /* The compact revision that was last compared, in any role. */
    int64_t checked_compaction;

    /* As the leader. */
    bool is_undecided;          /* the newest revision must be compared again */
    int64_t every_ns, timed_ns; /* compare_ms; when that is next due */
    bool asking;                /* under way */
    int64_t revision;
    uint64_t index;
    bool is_newest;
    uint64_t number;            /* of the question */
    int64_t began_ns, ended_ns; /* of the last comparison */
    int64_t took_ns;            /* its own hash */
    int64_t again_ns;           /* who has not answered is asked again then */
    struct verdict_vote votes[CHECK_MEMBERS_MAX];
    size_t votes_count;
    struct admin_hash own;
    bool own_out;

    /* As one who is asked. */
    struct admin_hash asked;
    bool asked_out;
    uint64_t asked_by, asked_number;
    uint64_t asked_newest_index; /* 0: an older revision was asked for */

    /* Alarms that follow. */
    struct admin_alarm alarm;
    bool alarm_out;
};

void check_tick(struct upkeep *u, int64_t now_ns);
/* Frames without their topics. */
void check_on_ask(struct upkeep *u, uint64_t from, struct bytes body);
void check_on_answer(struct upkeep *u, uint64_t from, struct bytes body);

#endif
