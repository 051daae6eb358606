/* Runs with --witness: two members, and the witnesses that they dial.
 *
 * A witness is up to 30 ms away. Its links are cut and lose messages, and it
 * crashes, which loses what it was allowed to save later. In some runs the link
 * between the members flaps. With changes of the members, an operator also
 * replaces and removes the witness. restored.c brings old disks back.
 *
 * In the end, either member must be able to continue without the other. */

#include "tests/sim/witness.h"

#include <stdlib.h>

#include "lib/base/must.h"

constexpr uint64_t FIRST_ID = 0x7700;

/* A request, and then its response on the way back. */
struct exchange {
    struct event event;
    struct list link;
    struct member *member;
    uint64_t life; /* the connection ends with the member's process */
    struct sim_witness *witness;
    struct raft_witness_request request;
    struct raft_witness_response response;
};

struct sim_witness *witness_of(const struct sim *s, uint64_t id)
{
    struct witnesses *all = s->witnesses;
    return id - FIRST_ID < all->count ? &all->list[id - FIRST_ID] : NULL;
}

static uint64_t id_of(const struct sim *s, const struct sim_witness *w)
{
    return FIRST_ID + (uint64_t)(w - s->witnesses->list);
}

static int64_t some_time(struct sim *s, int64_t most_ms)
{
    return 1 + (int64_t)prng_below(&s->witnesses->prng, (uint64_t)most_ms * MS);
}

static bool chance(struct sim *s, uint64_t one_in)
{
    return prng_chance(&s->witnesses->prng, 1, one_in);
}

static bool is_running(const struct member *m)
{
    return m->up && !m->paused && !m->broken;
}

/* --- the links --- */

static bool reaches(const struct member *m, const struct sim_witness *w)
{
    return m->sim->now_ns >= w->down_until_ns &&
           m->sim->now_ns >= w->cut_until_ns[member_number(m) - 1];
}

static void end_exchange(struct sim *s, struct exchange *x)
{
    heap_remove(&s->events, &x->event.at);
    list_remove(&x->link);
    free(x);
}

static void travel(struct sim *s, struct exchange *x,
                   void (*arrive)(struct sim *s, struct event *e))
{
    const bool has_faults = !s->healed && !s->options.lasting_stall;
    int64_t took_ns = s->witnesses->distance_ns + some_time(s, 1);
    if (has_faults && chance(s, s->profile.lossy_network ? 8 : 60)) {
        end_exchange(s, x);
        return;
    }
    if (has_faults && chance(s, s->profile.slow_network ? 8 : 60)) {
        took_ns += some_time(s, 3000);
    }
    sim_at(s, &x->event, s->now_ns + took_ns, arrive);
}

static void response_arrives(struct sim *s, struct event *e)
{
    struct exchange *x = container_of(e, struct exchange, event);
    struct member *m = x->member;
    if (is_running(m) && m->life == x->life && reaches(m, x->witness)) {
        replica_hear_witness(m->replica, id_of(s, x->witness), &x->response);
        member_turn(m);
    }
    end_exchange(s, x);
}

static void request_arrives(struct sim *s, struct event *e)
{
    struct exchange *x = container_of(e, struct exchange, event);
    struct sim_witness *w = x->witness;
    if (!reaches(x->member, w)) {
        end_exchange(s, x);
        return;
    }
    const enum raft_witness_save save = raft_witness_respond(
        &w->state, &x->request, false, s->now_ns / MS, &x->response);
    /* A real witness may wait for a minute, which is longer than a run. */
    if (save == RAFT_WITNESS_SAVE_NOW ||
        (save == RAFT_WITNESS_SAVE_SOON && chance(s, 2))) {
        w->saved = w->state.record;
    }
    restored_note_request(s, &x->request);
    if (x->request.question == RAFT_WITNESS_VOTE &&
        x->response.verdict == RAFT_WITNESS_GRANTED) {
        sim_note(s, "witness %llx grants term %llu to %u",
                 (unsigned long long)id_of(s, w),
                 (unsigned long long)x->request.term, member_number(x->member));
        safety_note_grant(x->member, id_of(s, w), x->request.term, &w->saved);
    }
    travel(s, x, response_arrives);
}

void witness_ask(void *member, uint64_t witness,
                 const struct raft_witness_request *request)
{
    struct member *m = member;
    struct sim *s = m->sim;
    struct exchange *x = xcalloc(1, sizeof *x);
    *x = (struct exchange){.member = m,
                           .life = m->life,
                           .witness = witness_of(s, witness),
                           .request = *request};
    must(x->witness != NULL);
    list_push(&s->witnesses->exchanges, &x->link);
    travel(s, x, request_arrives);
}

/* As the host, which dials the witness and notices the end of a connection. */
void witness_tick(struct member *m)
{
    const struct membership_witness *wanted =
        replica_active_witness(m->replica);
    if (wanted == NULL) {
        return;
    }
    const struct sim_witness *w = witness_of(m->sim, wanted->id);
    struct witness_status status;
    replica_witness_status(m->replica, &status);
    if (!reaches(m, w)) {
        replica_witness_lost(m->replica, wanted->id);
    } else if (status.contact != WITNESS_CONTACT_OK) {
        replica_witness_connected(m->replica, wanted->id);
    }
}

/* --- faults --- */

void witness_crash(struct sim *s, struct sim_witness *w, int64_t lasts_ns)
{
    sim_note(s, "witness %llx crashes", (unsigned long long)id_of(s, w));
    sim_count(s, SIM_FAULT_WITNESS_CRASH);
    w->down_until_ns = s->now_ns + lasts_ns;
    w->state = (struct raft_witness){.record = w->saved,
                                     .started_ms = w->down_until_ns / MS};
}

static void cause_trouble(struct sim *s, struct event *e)
{
    struct witnesses *all = s->witnesses;
    struct sim_witness *w = &all->list[all->count - 1];
    if (s->healed) {
        return;
    }
    if (chance(s, 6)) {
        witness_crash(s, w, some_time(s, 1000));
    } else {
        const struct member *m = sim_pick(s, &all->prng);
        w->cut_until_ns[member_number(m) - 1] = s->now_ns + some_time(s, 3000);
        sim_count(s, SIM_FAULT_WITNESS_CUT);
        sim_note(s, "%u is cut off from the witness", member_number(m));
    }
    sim_at(s, e, s->now_ns + some_time(s, 8000), cause_trouble);
}

static void flap(struct sim *s, struct event *e)
{
    if (s->healed) {
        return;
    }
    const bool cuts = network_is_whole(s);
    if (cuts) {
        sim_count(s, SIM_FAULT_LINK_FLAPS);
        network_isolate(s, sim_pick(s, &s->witnesses->prng));
    } else {
        network_heal(s);
    }
    sim_at(s, e, s->now_ns + some_time(s, cuts ? 1500 : 5000), flap);
}

/* --- the operator --- */

static void change_witness(struct sim *s, struct event *e);

static void changed(struct kv_call *call)
{
    struct witnesses *all = container_of(call, struct witnesses, call.call);
    struct sim *s = all->sim;
    sim_note(s, "operator: witness: %s", status_name(call->status));
    if (call->status == ST_OK) {
        sim_count(s, SIM_FAULT_WITNESS_CHANGED);
    }
    sim_at(s, &all->change, s->now_ns + some_time(s, 5000), change_witness);
}

static void change_witness(struct sim *s, struct event *e)
{
    struct witnesses *all = s->witnesses;
    struct member *m = sim_pick(s, &all->prng);
    if (s->healed || all->count == count_of(all->list)) {
        return;
    }
    if (!is_running(m)) {
        sim_at(s, e, s->now_ns + some_time(s, 500), change_witness);
        return;
    }
    all->call = (struct admin_members){
        .call = {.done = changed, .timeout_ms = 2000},
        .op = ADMIN_MEMBER_REMOVE_WITNESS,
        .id = replica_membership(m->replica)->witness.id};
    if (!chance(s, 8)) {
        all->call.op = ADMIN_MEMBER_SET_WITNESS;
        all->call.id = FIRST_ID + all->count;
        all->call.witness_address = bytes_of("witness:2381");
        all->call.witness_key = bytes_of("key");
        all->list[all->count++].state.started_ms = -RAFT_WITNESS_START_MS;
    }
    replica_members(m->replica, &all->call);
    member_turn(m);
}

/* --- a run --- */

void witness_init(struct sim *s)
{
    if (!s->options.witness) {
        return;
    }
    must(s->options.members == 2);
    struct witnesses *all = xcalloc(1, sizeof *all);
    s->witnesses = all;
    all->sim = s;
    prng_init(&all->prng, s->options.seed ^ (UINT64_C(189) << 32));
    list_init(&all->exchanges);
    all->distance_ns = chance(s, 2) ? 15 * MS : 0;
    all->list[all->count++].state.started_ms = -RAFT_WITNESS_START_MS;
    s->first->witness = (struct membership_witness){
        .id = FIRST_ID, .address = "witness:2381", .key = "key"};
    s->first->conf.witness = FIRST_ID;
    if (s->options.lasting_stall || s->options.cut_ms > 0) {
        return;
    }
    sim_at(s, &all->trouble, 3000 * MS + some_time(s, 5000), cause_trouble);
    if (chance(s, 3)) {
        sim_at(s, &all->flap, 2000 * MS, flap);
    }
    if (s->options.changes) {
        sim_at(s, &all->change, 2000 * MS, change_witness);
    } else if (!s->options.squalls) {
        restored_begin(s);
    }
}

void witness_fini(struct sim *s)
{
    struct witnesses *all = s->witnesses;
    if (all == NULL) {
        return;
    }
    list_each_safe (link, &all->exchanges) {
        end_exchange(s, container_of(link, struct exchange, link));
    }
    restored_fini(s);
    heap_remove(&s->events, &all->trouble.at);
    heap_remove(&s->events, &all->flap.at);
    heap_remove(&s->events, &all->change.at);
    free(all);
}

/* Returns the leader if it has committed an entry of its term. */
static struct member *working_leader(struct sim *s)
{
    struct member *m = sim_leader(s);
    struct raft_status status;
    if (m == NULL) {
        return NULL;
    }
    raft_status(replica_raft(m->replica), &status);
    return status.committed_in_term ? m : NULL;
}

static bool are_paired(struct sim *s)
{
    const struct member *m = working_leader(s);
    return m != NULL && !raft_leads_alone(replica_raft(m->replica));
}

/* The manual's bound holds with default settings. */
static int64_t pause_max_ns(const struct sim *s, const struct member *survivor)
{
    const bool has_defaults = !s->profile.mixed_timing && !s->options.distant &&
                              timing_read_lease_ns(survivor) <= 3 * TICK_NS;
    return (has_defaults ? 1500 : 15'000) * MS;
}

static void check_failover(struct sim *s, struct member *lost,
                           struct member *survivor)
{
    const int64_t lost_ns = s->now_ns;
    member_end(lost);
    while (working_leader(s) == NULL || are_paired(s)) {
        if (s->now_ns - lost_ns > pause_max_ns(s, survivor) || sim_failed(s)) {
            sim_fail(s, "member %u does not continue alone in time",
                     member_number(survivor));
            return;
        }
        sim_run_until(s, s->now_ns + 10 * MS);
    }
    sim_count(s, SIM_FAULT_FINAL_FAILOVER);
}

void witness_check_end(struct sim *s)
{
    if (s->witnesses == NULL || sim_failed(s)) {
        return;
    }
    /* After many relapses, a lone leader waits for 32 election timeouts. */
    for (int i = 0; i < 600 && !are_paired(s); i++) {
        sim_run_until(s, s->now_ns + 200 * MS);
    }
    if (!are_paired(s)) {
        sim_fail(s, "the members never work together again");
        return;
    }
    const struct membership *in = replica_membership(sim_leader(s)->replica);
    if (in->conf.voters_count != 2 || in->witness.id == RAFT_NONE) {
        return;
    }
    const size_t lost = chance(s, 2) ? 0 : 1;
    check_failover(s, network_member(s, in->conf.voters[lost]),
                   network_member(s, in->conf.voters[1 - lost]));
}
