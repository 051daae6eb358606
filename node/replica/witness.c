#include "node/replica/witness.h"

#include "lib/base/log.h"
#include "node/replica/replica_internal.h"

constexpr int64_t MS_NS = 1'000'000;
/* Between probes while their content matters more than their cost. */
constexpr int64_t QUICK_PROBE_MS = 1000;

const struct membership_witness *replica_active_witness(const struct replica *r)
{
    const struct membership *m = r->membership;
    const bool is_active = m->conf.witness != RAFT_NONE &&
                           membership_is_voter(m, r->options.member_id);
    return is_active ? &m->witness : NULL;
}

static uint64_t active_id(const struct replica *r)
{
    const struct membership_witness *w = replica_active_witness(r);
    return w != NULL ? w->id : RAFT_NONE;
}

/* Forgets what an earlier witness has said. Returns true if `witness` is the
 * present one. */
static bool follow_membership(struct replica *r, uint64_t witness)
{
    struct witness_link *l = &r->witness;
    if (l->id != active_id(r)) {
        l->id = active_id(r);
        l->contact = WITNESS_CONTACT_PENDING;
        l->response = (struct raft_witness_response){};
    }
    return witness != RAFT_NONE && witness == l->id;
}

static enum witness_contact contact(const struct replica *r)
{
    return r->witness.id == active_id(r) ? r->witness.contact
                                         : WITNESS_CONTACT_PENDING;
}

static struct raft_witness_position position_of(const struct replica *r,
                                                uint64_t index)
{
    uint64_t term = 0;
    return raft_term_at(r->raft, index, &term) == ST_OK
               ? (struct raft_witness_position){.term = term, .index = index}
               : (struct raft_witness_position){};
}

static struct raft_witness_position last_position(const struct replica *r)
{
    return position_of(r, raft_last_index(r->raft));
}

/* --- requests --- */

static enum raft_witness_role own_role(const struct replica *r)
{
    if (!replica_leads(r) || r->witness.has_left) {
        return RAFT_WITNESS_NO_LEADER;
    }
    return raft_leads_alone(r->raft) ? RAFT_WITNESS_LONE_LEADER
                                     : RAFT_WITNESS_LEADER;
}

static struct raft_witness_request new_probe(const struct replica *r)
{
    return (struct raft_witness_request){
        .question = RAFT_WITNESS_PROBE,
        .member = r->options.member_id,
        .term = raft_term(r->raft),
        .role = own_role(r),
        .last = last_position(r),
        .committed = position_of(r, raft_commit(r->raft)),
        .revision = store_revision(r->store)};
}

static void send_request(const struct replica *r, uint64_t witness,
                         const struct raft_witness_request *request)
{
    if (r->options.ask_witness != NULL && witness != RAFT_NONE) {
        r->options.ask_witness(r->options.host, witness, request);
    }
}

static void probe(struct replica *r)
{
    const struct raft_witness_request request = new_probe(r);
    r->witness.probed_role = request.role;
    r->witness.probed_ns = r->options.now_ns(r->options.host);
    send_request(r, active_id(r), &request);
}

static bool asks_for_vote(const struct raft_message *m)
{
    return m->type == RAFT_MSG_PRE_VOTE || m->type == RAFT_MSG_VOTE;
}

void replica_send(struct replica *r, struct raft_message *take)
{
    if (!asks_for_vote(take) || take->to != r->membership->conf.witness) {
        r->options.send(r->options.host, take);
        return;
    }
    struct raft_witness_request request = new_probe(r);
    request.question =
        take->type == RAFT_MSG_VOTE ? RAFT_WITNESS_VOTE : RAFT_WITNESS_PRE_VOTE;
    request.term = take->term;
    request.last = (struct raft_witness_position){.term = take->log_term,
                                                  .index = take->index};
    send_request(r, take->to, &request);
    raft_message_fini(take);
}

static int64_t probe_interval_ms(const struct replica *r)
{
    /* A lone leader must reach a restored witness within its first seconds, and
     * only a request reveals that the old connection is dead. If this disk is
     * lost, `recover` should also be able to name the lost revisions. */
    const bool is_alone = raft_leads_alone(r->raft);
    const enum raft_witness_verdict last = r->witness.response.verdict;
    const bool verdict_will_change =
        last == RAFT_WITNESS_STARTING || last == RAFT_WITNESS_UNKNOWN_MEMBER;
    return is_alone || verdict_will_change ? QUICK_PROBE_MS
                                           : RAFT_WITNESS_PROBE_MS;
}

/* A halted member cannot serve. As the witness's holder it would only keep the
 * intact member from being elected. */
static bool can_serve(const struct replica *r)
{
    return !replica_is_halted(r) && replica_may_serve(r) == ST_OK;
}

void replica_tick_witness(struct replica *r)
{
    if (!follow_membership(r, active_id(r))) {
        return;
    }
    raft_allow_witness(r->raft, can_serve(r) && !r->witness.has_left);
    const int64_t since_ns =
        r->options.now_ns(r->options.host) - r->witness.probed_ns;
    if (since_ns >= probe_interval_ms(r) * MS_NS) {
        probe(r);
    }
}

static void log_changes(struct replica *r)
{
    struct witness_link *l = &r->witness;
    const bool is_alone = raft_leads_alone(r->raft);
    if (is_alone && !l->was_alone) {
        log_warn("this member continues alone, with the witness's vote; until "
                 "the other member is back, new writes are only on this disk");
    }
    l->was_alone = is_alone;
    const bool is_outdated =
        raft_leader(r->raft) == RAFT_NONE && replica_is_outdated(r);
    if (is_outdated && !l->was_outdated) {
        log_warn("this member cannot lead, because it lacks writes that the "
                 "witness knows of, up to revision %lld or later; it waits for "
                 "the member that has them",
                 (long long)l->response.record.revision);
    }
    l->was_outdated = is_outdated;
}

void replica_turn_witness(struct replica *r)
{
    struct witness_link *l = &r->witness;
    if (!follow_membership(r, active_id(r))) {
        return;
    }
    const bool has_partner = replica_leads(r)
                                 ? !raft_leads_alone(r->raft) &&
                                       r->applied_term == raft_term(r->raft)
                                 : raft_leader(r->raft) != RAFT_NONE;
    if (has_partner) {
        l->shared_wall_ns = r->clock.wall_ns;
        l->shared_revision = store_revision(r->store);
    }
    if (own_role(r) != l->probed_role) {
        probe(r);
    }
    log_changes(r);
}

void replica_leave_witness(struct replica *r)
{
    r->witness.has_left = true;
    raft_allow_witness(r->raft, false);
    probe(r);
}

/* --- responses --- */

void replica_witness_connected(struct replica *r, uint64_t witness)
{
    if (follow_membership(r, witness)) {
        probe(r);
    }
}

void replica_witness_lost(struct replica *r, uint64_t witness)
{
    if (follow_membership(r, witness)) {
        r->witness.contact = WITNESS_CONTACT_LOST;
    }
}

/* The record is judged here, against the log as it is now. The verdict in the
 * response is as old as its request, and the next probe may be ten seconds
 * away. */
static enum raft_witness_verdict verdict_of_record(const struct replica *r)
{
    return raft_witness_judge(&r->witness.response.record, r->options.member_id,
                              raft_term(r->raft) + 1, last_position(r));
}

static enum raft_witness_verdict current_verdict(const struct replica *r)
{
    const enum raft_witness_verdict last = r->witness.response.verdict;
    const bool depends_on_log = last == RAFT_WITNESS_GRANTED ||
                                last == RAFT_WITNESS_OTHER_WAS_ALONE ||
                                last == RAFT_WITNESS_LOG_IS_OLD;
    return depends_on_log ? verdict_of_record(r) : last;
}

/* After `keelfs recover` on the other member, or after a disk was restored, the
 * record can show that this member is not the only one that writes. */
static void check_right_to_lead(struct replica *r)
{
    const struct raft_witness_record *record = &r->witness.response.record;
    if (!raft_leads_alone(r->raft) ||
        (verdict_of_record(r) == RAFT_WITNESS_GRANTED &&
         record->term <= raft_term(r->raft))) {
        return;
    }
    log_warn(
        "this member stops leading, because %s",
        record->is_retired
            ? "`keelfs recover` on the other member has retired the witness"
            : "the witness knows of a later leader; a machine may have "
              "been restored from a copy");
    raft_stop_leading_alone(r->raft);
}

void replica_hear_witness(struct replica *r, uint64_t witness,
                          const struct raft_witness_response *response)
{
    if (!follow_membership(r, witness)) {
        return;
    }
    r->witness.contact = WITNESS_CONTACT_OK;
    r->witness.response = *response;
    raft_allow_witness(r->raft, can_serve(r) && !r->witness.has_left);
    if (response->question != RAFT_WITNESS_PROBE) {
        const struct raft_message m = {
            .type = response->question == RAFT_WITNESS_VOTE
                        ? RAFT_MSG_VOTE_RESPONSE
                        : RAFT_MSG_PRE_VOTE_RESPONSE,
            .from = witness,
            .to = r->options.member_id,
            .term = response->term,
            .reject = response->verdict != RAFT_WITNESS_GRANTED};
        (void)!raft_step(r->raft, &m); /* a malformed one changes nothing */
    }
    if (response->verdict != RAFT_WITNESS_UNKNOWN_MEMBER) {
        check_right_to_lead(r);
    }
}

/* --- for the rest of the member --- */

/* This stays true if the contact is lost, since a commit is for ever. */
static bool lacks_commit(const struct replica *r,
                         struct raft_witness_position last)
{
    return r->witness.id == active_id(r) &&
           raft_witness_ends_before(last, r->witness.response.record.committed);
}

bool replica_is_outdated(const struct replica *r)
{
    return active_id(r) != RAFT_NONE && lacks_commit(r, last_position(r));
}

bool replica_ignores_for_witness(const struct replica *r,
                                 const struct raft_message *m)
{
    const struct raft_witness_position last = {.term = m->log_term,
                                               .index = m->index};
    const bool claims_to_be_witness = m->from == r->membership->conf.witness;
    return claims_to_be_witness || (asks_for_vote(m) && lacks_commit(r, last));
}

bool replica_awaits_witness(const struct replica *r)
{
    return active_id(r) != RAFT_NONE && contact(r) == WITNESS_CONTACT_PENDING;
}

bool replica_may_get_witness(const struct replica *r)
{
    return contact(r) == WITNESS_CONTACT_OK
               ? current_verdict(r) == RAFT_WITNESS_GRANTED
               : replica_awaits_witness(r);
}

void replica_witness_status(const struct replica *r, struct witness_status *ret)
{
    const struct membership_witness *w = &r->membership->witness;
    const struct witness_link *l = &r->witness;
    *ret = (struct witness_status){.id = w->id,
                                   .address = w->address,
                                   .key = w->key,
                                   .is_active = active_id(r) != RAFT_NONE,
                                   .contact = contact(r)};
    if (raft_leads_alone(r->raft)) {
        ret->leads_alone = true;
        ret->alone_since_ns = l->shared_wall_ns;
        ret->shared_revision = l->shared_revision;
    }
    if (ret->contact == WITNESS_CONTACT_OK) {
        ret->verdict = current_verdict(r);
        ret->record = l->response.record;
        ret->leader = l->response.leader;
    }
}
