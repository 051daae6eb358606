/* Comparing members' states. */

#include "node/admin/check.h"

#include "lib/base/codec.h"
#include "lib/base/log.h"
#include "lib/base/must.h"
#include "node/admin/upkeep.h"
#include "store/hash/hashes.h"

#define SECOND_NS INT64_C(1000000000)
#define EVERY_NS  (60 * SECOND_NS) /* etcd's --compact-hash-check-time */
#define ANSWER_NS (300 * SECOND_NS)
#define AGAIN_NS  (10 * SECOND_NS)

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

static void asked_done(struct kv_call *call)
{
    struct admin_hash *hash = container_of(call, struct admin_hash, call);
    struct check *c = container_of(hash, struct check, asked);
    c->asked_out = false;
    if (call->status != ST_STOPPED && call->status != ST_TOO_MANY) {
        answer(container_of(c, struct upkeep, check), call->status, hash->hash);
    }
}

void check_on_ask(struct upkeep *u, uint64_t from, struct bytes body)
{
    struct reader r = reader_of(body);
    struct check *c = &u->check;
    const uint64_t number = read_u64(&r);
    const int64_t revision = (int64_t)read_u64(&r);
    const uint64_t index = read_u64(&r);
    if (!reader_done(&r) || revision <= 0 || c->asked_out || u->node->broken) {
        return; /* busy with another question: that leader counts without us */
    }
    c->asked_out = true;
    c->asked_by = from;
    c->asked_number = number;
    c->asked =
        (struct admin_hash){.call = {.done = asked_done}, .revision = revision};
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
    c->asking = false;
    c->next_ns = now_ns + EVERY_NS;
    const enum verdict verdict = verdict_of(c->votes, c->votes_count);
    tell(c, verdict);
    c->due = verdict == VERDICT_UNDECIDED; /* again, with more of them */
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
    if (!c->asking) {
        return;
    }
    if (call->status == ST_OK) {
        vote(u, call->header.member_id, &hash->hash);
    } else {
        c->asking = false; /* compacted further, or stopping */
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
        write_u64(&frame, store_applied_index(u->node->store));
        node_say(u->node, member, &frame);
    }
}

static void ask_all(struct upkeep *u, const struct kv_status *s, int64_t now_ns)
{
    struct check *c = &u->check;
    c->asking = true;
    c->due = false;
    c->number++;
    c->until_ns = now_ns + ANSWER_NS;
    c->votes_count = 0;
    for (size_t i = 0; i < s->members_count && i < CHECK_MEMBERS_MAX; i++) {
        c->votes[c->votes_count++] =
            (struct verdict_vote){.member = s->members[i].id};
    }
    ask(u, now_ns);
    c->own_out = true;
    c->own = (struct admin_hash){.call = {.done = own_done},
                                 .revision = c->revision};
    upkeep_hash_state(u, &c->own, store_applied_index(u->node->store));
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

/* --- */

void check_tick(struct upkeep *u, int64_t now_ns)
{
    struct check *c = &u->check;
    const int64_t compacted = store_compact_revision(u->node->store);
    if (!replica_leads(u->node->replica)) {
        c->asking = c->due = false;
        c->timed_ns = now_ns + c->every_ns;
        c->votes_count = 0;
        c->seen = compacted;
        return;
    }
    raise_alarms(u);
    if (c->asking && !c->own_out && now_ns >= c->until_ns) {
        judge(u, now_ns);
    } else if (c->asking && now_ns >= c->again_ns) {
        ask(u, now_ns);
    }
    if (compacted > c->seen) {
        c->seen = compacted;
        c->due = compacted > 0;
    }
    const bool is_time = c->every_ns > 0 && now_ns >= c->timed_ns;
    if ((!c->due && !is_time) || c->asking || c->own_out ||
        now_ns < c->next_ns) {
        return;
    }
    struct kv_status s;
    kv_status(node_kv(u->node), &s);
    c->revision =
        c->due && compacted > 0 ? compacted : store_revision(u->node->store);
    c->due = false;
    c->timed_ns = now_ns + c->every_ns;
    if (s.members_count > 1) {
        ask_all(u, &s, now_ns);
    }
}
