/* Comparing members' states. */

#include "node/admin/check.h"

#include "lib/base/codec.h"
#include "lib/base/hmap.h"
#include "lib/base/log.h"
#include "lib/base/must.h"
#include "node/admin/upkeep.h"
#include "store/hash/hashes.h"

#define SECOND_NS  INT64_C(1000000000)
#define EVERY_NS   (60 * SECOND_NS) /* etcd's --compact-hash-check-time */
#define ANSWER_NS  (300 * SECOND_NS)
#define AGAIN_NS   (10 * SECOND_NS)
#define DEFAULT_NS (300 * SECOND_NS) /* without --corrupt-check-time */
#define SETTLE_NS  SECOND_NS         /* of a new connection */
#define RECENT_NS  (30 * SECOND_NS)
/* Comparisons are this many times as far apart as the last one took. */
#define SPACING        400
#define REJOIN_SPACING 20
#define SPACING_MAX_NS (SECOND_NS * 24 * 3600)

/* No other revision can stand in for the compact revision, since a difference
 * may have been overwritten. */
static void note_compared(struct upkeep *u, int64_t revision)
{
    if (revision == store_compact_revision(u->node->store)) {
        u->check.checked_compaction = revision;
    }
}

/* --- who is asked --- */

static void answer(struct upkeep *u, enum status st, uint32_t hash)
{
    const struct check *c = &u->check;
    struct buf frame = {0};
    write_u8(&frame, TOPIC_HASH_ANSWER);
    write_u64(&frame, c->asked_number);
    write_u8(&frame, st == ST_OK);
    write_u32(&frame, hash);
    node_say(u->node, c->asked_by, &frame);
}

/* Equal keys at one revision do not show that this member has a later revision,
 * which the leader never had. */
static bool has_other_revision(const struct upkeep *u)
{
    const struct check *c = &u->check;
    return c->asked_newest_index != 0 &&
           store_applied_index(u->node->store) == c->asked_newest_index &&
           store_revision(u->node->store) != c->asked.revision;
}

static void answer_that_it_differs(struct upkeep *u)
{
    answer(u, ST_OK,
           (uint32_t)hash_u64((uint64_t)store_revision(u->node->store)));
}

static void asked_done(struct kv_call *call)
{
    struct admin_hash *hash = container_of(call, struct admin_hash, call);
    struct check *c = container_of(hash, struct check, asked);
    struct upkeep *u = container_of(c, struct upkeep, check);
    c->asked_out = false;
    if (call->status == ST_STOPPED || call->status == ST_TOO_MANY) {
        return;
    }
    if (call->status == ST_FUTURE_REVISION || has_other_revision(u)) {
        answer_that_it_differs(u);
    } else {
        answer(u, call->status, hash->hash);
    }
}

void check_on_ask(struct upkeep *u, uint64_t from, struct bytes body)
{
    struct reader r = reader_of(body);
    struct check *c = &u->check;
    const uint64_t number = read_u64(&r);
    const int64_t revision = (int64_t)read_u64(&r);
    const uint64_t index = read_u64(&r);
    const bool is_newest = read_u8(&r) == 1;
    if (!reader_done(&r) || revision <= 0 || c->asked_out || u->node->broken) {
        return; /* busy with another question: that leader counts without us */
    }
    c->asked_by = from;
    c->asked_number = number;
    c->asked =
        (struct admin_hash){.call = {.done = asked_done}, .revision = revision};
    c->asked_newest_index = is_newest ? index : 0;
    c->checked_ns = is_newest ? loop_now_ns() : c->checked_ns;
    note_compared(u, revision);
    if (has_other_revision(u)) {
        answer_that_it_differs(u);
        return;
    }
    c->asked_out = true;
    upkeep_hash_state(u, &c->asked, index);
}

/* --- the leader --- */

static void tell(const struct check *c, enum verdict verdict)
{
    switch (verdict) {
    case VERDICT_EQUAL:
        log_debug("the members' KV hashes match at revision %lld",
                  (long long)c->revision);
        return;
    case VERDICT_UNDECIDED:
        log_warn("the members' KV hashes differ at revision %lld, but too few "
                 "members responded to identify the corrupt member; start all "
                 "members, then run 'keelfs endpoint hashkv --cluster'",
                 (long long)c->revision);
        return;
    case VERDICT_WRONG:
        log_error("the members' KV hashes differ at revision %lld; see 'keelfs "
                  "alarm list' for the corrupt member",
                  (long long)c->revision);
        return;
    case VERDICT_NOBODY:
        log_error(
            "the members' KV hashes differ at revision %lld, and no majority "
            "has the same hash, so any member may be corrupt; stop all "
            "members, copy their data directories to a safe place, compare "
            "their data, and restore the cluster from a snapshot",
            (long long)c->revision);
        return;
    }
}

static void judge(struct upkeep *u, int64_t now_ns)
{
    struct check *c = &u->check;
    const enum verdict verdict = verdict_of(c->votes, c->votes_count);
    c->asking = false;
    c->ended_ns = now_ns;
    if (c->is_newest) {
        /* A member shows a revision of its own only while it is at the index
         * that was asked for. If entries without a revision have followed,
         * the members that have just connected are compared again. */
        const bool was_overtaken =
            store_applied_index(u->node->store) != c->index &&
            store_revision(u->node->store) == c->revision;
        c->checked_ns = c->began_ns - (was_overtaken ? RECENT_NS : 0);
        c->checked_revision = c->revision;
        c->is_undecided = verdict == VERDICT_UNDECIDED;
    }
    if (verdict != VERDICT_UNDECIDED) {
        note_compared(u, c->revision);
    }
    tell(c, verdict);
}

/* hash: NULL, it has none. */
static void vote(struct upkeep *u, uint64_t member, const uint32_t *hash)
{
    struct check *c = &u->check;
    bool all = true;
    for (size_t i = 0; i < c->votes_count; i++) {
        struct verdict_vote *v = &c->votes[i];
        if (v->member == member) {
            v->answered = hash != NULL;
            v->declined = hash == NULL;
            v->hash = hash != NULL ? *hash : 0;
        }
        all = all && (v->answered || v->declined);
    }
    if (all && !c->own_out) {
        judge(u, loop_now_ns());
    }
}

static void own_done(struct kv_call *call)
{
    struct admin_hash *hash = container_of(call, struct admin_hash, call);
    struct check *c = container_of(hash, struct check, own);
    struct upkeep *u = container_of(c, struct upkeep, check);
    c->own_out = false;
    c->took_ns = loop_now_ns() - c->began_ns;
    if (!c->asking) {
        return;
    }
    if (call->status == ST_OK) {
        vote(u, call->header.member_id, &hash->hash);
    } else {
        c->asking = false; /* compacted further, or stopping */
        c->ended_ns = loop_now_ns();
    }
}

void check_on_answer(struct upkeep *u, uint64_t from, struct bytes body)
{
    struct reader r = reader_of(body);
    struct check *c = &u->check;
    const uint64_t number = read_u64(&r);
    const bool ok = read_u8(&r) == 1;
    const uint32_t hash = read_u32(&r);
    if (reader_done(&r) && c->asking && number == c->number) {
        vote(u, from, ok ? &hash : NULL);
    }
}

/* Those who have not answered. */
static void ask(struct upkeep *u, int64_t now_ns)
{
    struct check *c = &u->check;
    c->again_ns = now_ns + AGAIN_NS;
    for (size_t i = 0; i < c->votes_count; i++) {
        const uint64_t member = c->votes[i].member;
        if (c->votes[i].answered || c->votes[i].declined ||
            member == u->node->member_id) {
            continue;
        }
        struct buf frame = {0};
        write_u8(&frame, TOPIC_HASH_ASK);
        write_u64(&frame, c->number);
        write_u64(&frame, (uint64_t)c->revision);
        write_u64(&frame, c->index);
        write_u8(&frame, c->is_newest);
        node_say(u->node, member, &frame);
    }
}

static void ask_all(struct upkeep *u, const struct kv_status *s, int64_t now_ns)
{
    struct check *c = &u->check;
    c->asking = true;
    c->number++;
    c->began_ns = now_ns;
    c->index = store_applied_index(u->node->store);
    c->is_newest = c->revision == store_revision(u->node->store);
    c->votes_count = 0;
    for (size_t i = 0; i < s->members_count && i < CHECK_MEMBERS_MAX; i++) {
        c->votes[c->votes_count++] =
            (struct verdict_vote){.member = s->members[i].id};
    }
    ask(u, now_ns);
    c->own_out = true;
    c->own = (struct admin_hash){.call = {.done = own_done},
                                 .revision = c->revision};
    upkeep_hash_state(u, &c->own, c->index);
}

/* --- alarms that follow --- */

static void alarm_done(struct kv_call *call)
{
    struct admin_alarm *alarm = container_of(call, struct admin_alarm, call);
    struct check *c = container_of(alarm, struct check, alarm);
    c->alarm_out = false;
    for (size_t i = 0; i < c->votes_count; i++) {
        if (c->votes[i].member == alarm->member && call->status == ST_OK) {
            c->votes[i].wrong = false; /* said */
        }
    }
}

/* One after the other, until all are up. */
static void raise_alarms(struct upkeep *u)
{
    struct check *c = &u->check;
    for (size_t i = 0; i < c->votes_count; i++) {
        if (c->votes[i].wrong && !c->alarm_out && !c->asking) {
            c->alarm_out = true;
            c->alarm = (struct admin_alarm){.call = {.done = alarm_done},
                                            .op = ADMIN_ALARM_RAISE,
                                            .member = c->votes[i].member,
                                            .type = ADMIN_ALARM_CORRUPT};
            replica_alarm(u->node->replica, &c->alarm);
        }
    }
}

/* --- when to compare --- */

/* They are compared when they return. */
static void pass_over_the_absent(struct upkeep *u)
{
    struct check *c = &u->check;
    for (size_t i = 0; c->asking && i < c->votes_count; i++) {
        const struct verdict_vote *v = &c->votes[i];
        if (!v->answered && !v->declined && v->member != u->node->member_id &&
            node_connected_ms(u->node, v->member) < 0) {
            vote(u, v->member, NULL);
        }
    }
}

static bool has_rested(const struct check *c, int64_t now_ns, int64_t least_ns,
                       int64_t spacing)
{
    const int64_t ns = now_ns - c->ended_ns;
    return c->ended_ns == 0 || ns >= SPACING_MAX_NS ||
           (ns >= least_ns && ns >= spacing * c->took_ns);
}

static bool has_rejoined(const struct upkeep *u, int64_t now_ns)
{
    const struct membership *m = replica_membership(u->node->replica);
    bool any = false;
    for (size_t i = 0; i < m->count; i++) {
        const int64_t ns =
            node_connected_ms(u->node, m->members[i].id) * INT64_C(1000000);
        any |= m->members[i].started && ns >= SETTLE_NS &&
               now_ns - ns > u->check.checked_ns;
    }
    return any;
}

/* Returns the revision to compare now, or 0. */
static int64_t due_revision(const struct upkeep *u, int64_t now_ns)
{
    const struct check *c = &u->check;
    const int64_t newest = store_revision(u->node->store);
    if (has_rested(c, now_ns, SETTLE_NS, REJOIN_SPACING) &&
        has_rejoined(u, now_ns)) {
        return newest;
    }
    if (!has_rested(c, now_ns, EVERY_NS, c->every_ns > 0 ? 0 : SPACING)) {
        return 0;
    }
    const int64_t compacted = store_compact_revision(u->node->store);
    const bool is_newest_due =
        c->is_undecided || (now_ns >= c->timed_ns &&
                            (c->every_ns > 0 || newest != c->checked_revision));
    /* If both are due, they take turns. */
    if (compacted > c->checked_compaction && (c->is_newest || !is_newest_due)) {
        return compacted;
    }
    return is_newest_due ? newest : 0;
}

void check_tick(struct upkeep *u, int64_t now_ns)
{
    struct check *c = &u->check;
    const int64_t every_ns = c->every_ns > 0 ? c->every_ns : DEFAULT_NS;
    if (c->timed_ns == 0) {
        c->checked_compaction = store_compact_revision(u->node->store);
    }
    if (!replica_leads(u->node->replica) || c->timed_ns == 0) {
        c->asking = c->is_undecided = false;
        c->timed_ns = now_ns + every_ns;
        c->votes_count = 0;
        return;
    }
    raise_alarms(u);
    pass_over_the_absent(u);
    if (c->asking && !c->own_out && now_ns >= c->began_ns + ANSWER_NS) {
        judge(u, now_ns);
    } else if (c->asking && now_ns >= c->again_ns) {
        ask(u, now_ns);
    }
    if (c->asking || c->own_out || replica_is_damaged(u->node->replica) ||
        replica_is_alone(u->node->replica)) {
        return;
    }
    c->revision = due_revision(u, now_ns);
    if (c->revision > 0) {
        struct kv_status s;
        kv_status(node_kv(u->node), &s);
        ask_all(u, &s, now_ns);
        c->timed_ns = c->is_newest ? now_ns + every_ns : c->timed_ns;
    }
}
