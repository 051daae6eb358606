/* A member with a witness. The test plays the other voter, 8, and the witness.
 * tests/sim runs the three together. */

#include "lib/base/log.h"
#include "node/replica/replica_internal.h"
#include "tests/node/rig.h"

constexpr uint64_t PARTNER = 8;
constexpr uint64_t WITNESS = 77;

static void do_nothing(struct kv_call *call)
{
    (void)call;
}

static uint64_t term_of(const struct rig *r)
{
    return raft_term(replica_raft(r->replica));
}

/* Returns the result of the change, which the partner acknowledges. */
static enum status change(struct rig *r, enum admin_member_op op, uint64_t id)
{
    struct admin_members call = {.call.done = do_nothing,
                                 .op = op,
                                 .id = id,
                                 .witness_address = bytes_of("w:2381"),
                                 .witness_key = bytes_of("key")};
    replica_members(r->replica, &call);
    rig_settle(r);
    rig_hear(r, (struct raft_message){
                    .type = RAFT_MSG_APPEND_RESPONSE,
                    .from = PARTNER,
                    .term = term_of(r),
                    .index = raft_last_index(replica_raft(r->replica))});
    rig_settle(r);
    EXPECT_INT(replica_calls(r->replica), 0);
    return call.call.status;
}

static void lead_pair(struct rig *r)
{
    log_set_level(LOG_ERROR);
    *r = (struct rig){.of_three = true};
    rig_start(r);
    rig_settle(r);
    rig_elect(r);
    EXPECT_INT(change(r, ADMIN_MEMBER_REMOVE, 9), ST_OK);
}

static void hear_witness(struct rig *r, struct raft_witness_response response)
{
    replica_hear_witness(r->replica, WITNESS, &response);
    rig_settle(r);
}

/* The partner is gone, and the witness grants the next term. */
static void offer_next_term(struct rig *r)
{
    const uint64_t term = term_of(r) + 1;
    replica_member_gone(r->replica, PARTNER);
    hear_witness(r, (struct raft_witness_response){
                        .question = RAFT_WITNESS_PRE_VOTE, .term = term});
    hear_witness(r, (struct raft_witness_response){
                        .question = RAFT_WITNESS_VOTE,
                        .term = term,
                        .record = {.term = term,
                                   .holder = r->replica->options.member_id}});
}

static struct witness_status status_of(const struct rig *r)
{
    struct witness_status status;
    replica_witness_status(r->replica, &status);
    return status;
}

static void lead_alone(struct rig *r)
{
    lead_pair(r);
    EXPECT_INT(change(r, ADMIN_MEMBER_SET_WITNESS, WITNESS), ST_OK);
    offer_next_term(r);
    EXPECT(status_of(r).leads_alone);
}

TEST(witness, its_format_begins_with_it_and_waits_for_every_member)
{
    struct rig r;
    lead_pair(&r);
    r.versions_behind = 1;
    EXPECT_INT(change(&r, ADMIN_MEMBER_SET_WITNESS, WITNESS), ST_OLD_MEMBER);
    EXPECT(store_format(r.store) < STORE_WITNESS_FORMAT);
    EXPECT_INT(store_record(r.store, MEMBERSHIP_RECORD).data[0], 1);
    r.versions_behind = 0;
    EXPECT_INT(change(&r, ADMIN_MEMBER_SET_WITNESS, PARTNER), ST_INVALID);
    EXPECT_INT(change(&r, ADMIN_MEMBER_SET_WITNESS, WITNESS), ST_OK);
    rig_flush(&r);
    rig_crash(&r);
    rig_start(&r);
    EXPECT_INT(store_format(r.store), STORE_WITNESS_FORMAT);
    EXPECT(status_of(&r).is_active);
    EXPECT_TEXT(status_of(&r).address, "w:2381");
    rig_end(&r);
}

TEST(witness, a_follower_refuses_it_beside_a_leader_that_would_not_respond)
{
    log_set_level(LOG_ERROR);
    struct rig r = {.of_three = true, .versions_behind = 2};
    rig_start(&r);
    rig_hear(&r, (struct raft_message){
                     .type = RAFT_MSG_HEARTBEAT, .from = PARTNER, .term = 5});
    rig_settle(&r);
    EXPECT_INT(change(&r, ADMIN_MEMBER_SET_WITNESS, WITNESS), ST_OLD_MEMBER);
    rig_end(&r);
}

TEST(witness, a_lone_leader_removes_its_partner_but_not_itself_or_the_witness)
{
    struct rig r;
    lead_alone(&r);
    EXPECT_INT(change(&r, ADMIN_MEMBER_REMOVE_WITNESS, WITNESS), ST_UNHEALTHY);
    EXPECT_INT(change(&r, ADMIN_MEMBER_REMOVE, r.replica->options.member_id),
               ST_UNHEALTHY);
    EXPECT_INT(change(&r, ADMIN_MEMBER_REMOVE, PARTNER), ST_OK);
    rig_pass(&r, 1);
    EXPECT(rig_leads(&r));
    EXPECT(status_of(&r).id == WITNESS && !status_of(&r).is_active);
    rig_end(&r);
}

TEST(witness, a_lone_leader_stops_for_a_retired_witness_or_a_later_term)
{
    const struct raft_witness_record records[] = {
        {.is_retired = true}, {.term = 9, .holder = PARTNER}};
    for (size_t i = 0; i < count_of(records); i++) {
        struct rig r;
        lead_alone(&r);
        hear_witness(&r, (struct raft_witness_response){
                             .verdict = RAFT_WITNESS_UNKNOWN_MEMBER});
        EXPECT(rig_leads(&r));
        hear_witness(&r, (struct raft_witness_response){.record = records[i]});
        EXPECT(!rig_leads(&r));
        rig_end(&r);
    }
}

TEST(witness, a_peer_cannot_speak_for_it)
{
    struct rig r;
    lead_pair(&r);
    EXPECT_INT(change(&r, ADMIN_MEMBER_SET_WITNESS, WITNESS), ST_OK);
    const uint64_t term = term_of(&r);
    replica_member_gone(r.replica, PARTNER);
    rig_hear(&r, (struct raft_message){.type = RAFT_MSG_PRE_VOTE_RESPONSE,
                                       .from = WITNESS,
                                       .term = term + 1});
    EXPECT_INT(term_of(&r), term);
    rig_end(&r);
}

TEST(witness, a_halted_member_does_not_become_its_holder)
{
    static const struct fault damage = {"a row is damaged"};
    struct rig r;
    lead_pair(&r);
    EXPECT_INT(change(&r, ADMIN_MEMBER_SET_WITNESS, WITNESS), ST_OK);
    log_set_level(LOG_ERROR + 1);
    store_note_damage(r.store, &damage);
    EXPECT(replica_halts_for(r.replica, ST_CORRUPT));
    const uint64_t term = term_of(&r);
    offer_next_term(&r);
    EXPECT_INT(term_of(&r), term);
    rig_end(&r);
}
