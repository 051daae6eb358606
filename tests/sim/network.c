/* The network: delays, losses, duplicates, reordering, partitions. */

#include <stdlib.h>

#include "lib/base/must.h"
#include "node/peer/topic.h"
#include "tests/sim/internal.h"

struct flight {
    struct event event;
    struct list landed;  /* kept for the next one */
    enum topic topic;    /* TOPIC_NONE: a raft message */
    struct member *from; /* not always message.from: some are passed on */
    uint64_t to;
    int64_t sent_ns;
    bool is_lost;
    struct peer_directories directories; /* of its connection */
    struct raft_message message;
    struct buf bytes; /* a snapshot's state, or the frame */
};

struct member *network_member(struct sim *s, uint64_t id)
{
    for (uint32_t i = 0; i < s->members_count; i++) {
        if (id != 0 && s->members[i].id == id) {
            return &s->members[i];
        }
    }
    return NULL;
}

/* The host that sends a state always hears what became of it. */
void network_report(struct member *from, uint64_t to, bool ok)
{
    if (from->up) {
        replica_report_snapshot(from->replica, to, ok);
        member_turn(from);
    }
}

static bool has_faults(const struct sim *s)
{
    return !s->healed && !s->options.lasting_stall && s->options.cut_ms == 0;
}

/* *ret_waits: what becomes of it is not known yet. */
static void deliver(struct flight *f, struct member *from, struct member *to,
                    bool *ret_waits)
{
    if (f->topic == TOPIC_NONE) {
        member_receive(to, from, &f->message, buf_bytes(&f->bytes), ret_waits);
    } else if (to->up && !to->paused && !to->broken) {
        replica_hear(to->replica, from->id, buf_bytes(&f->bytes));
        member_turn(to);
    }
}

static bool knows_as_removed(const struct member *m, uint64_t id)
{
    return m->up && !m->paused && replica_has_left(m->replica, id);
}

/* The connection that it went out on has ended. */
static bool is_broken(const struct sim *s, const struct flight *f,
                      const struct member *to)
{
    return f->sent_ns < s->linked_ns[f->from - s->members][to - s->members];
}

/* A connection ends with its process, so an emptied disk never gets a message
 * that was sent to the real one. */
static bool predates_disk(const struct flight *f, const struct member *to)
{
    return to->real_disk != NULL && f->sent_ns < to->up_since_ns;
}

static void arrive(struct sim *s, struct event *e)
{
    struct flight *f = container_of(e, struct flight, event);
    struct member *from = f->from;
    const uint64_t to_id = f->to;
    struct member *to = network_member(s, to_id);
    const bool is_state =
        f->topic == TOPIC_NONE && f->message.type == RAFT_MSG_SNAPSHOT;
    bool waits = false;
    bool arrives =
        to != NULL && !to->gone && !f->is_lost && !from->muted &&
        !s->cut[from - s->members][to - s->members] && !predates_disk(f, to) &&
        restored_admits(to, from, &f->message) &&
        (is_state || !topic_is_urgent(f->topic) || !is_broken(s, f, to));
    if (!arrives) {
        sim_count(s, SIM_FAULT_DROP);
    } else if (knows_as_removed(to, from->id)) {
        arrives = false;
        membership_refuse(to, from);
    } else if (!emptied_admits(to, from, f->directories, &f->message)) {
        arrives = false;
    } else {
        deliver(f, from, to, &waits);
    }
    network_free(&f->event);
    if (is_state && !waits) {
        network_report(from, to_id, arrives);
    }
}

static bool may_overtake(const struct flight *f)
{
    if (f->topic != TOPIC_NONE) {
        return topic_overtakes(f->topic);
    }
    return f->message.type != RAFT_MSG_SNAPSHOT &&
           topic_raft_overtakes(f->message.type);
}

/* When a message arrives. A link is a stream: what is sent later arrives later,
 * but for some that take another way (a new connection overtakes an old one).
 * If every message were reordered, a window of appends would be refused again
 * and again: pipelining is made for streams. */
static int64_t arrival(struct sim *s, const struct flight *f,
                       const struct member *to)
{
    const struct member *from = f->from;
    int64_t at = s->now_ns + 100000 + (int64_t)prng_below(&s->prng, 2 * MS);
    at += sites_delay_ns(from, to) + distance_delay_ns(s);
    if (has_faults(s) && f->message.entries.count > 0) {
        distance_note_entries(from, to);
    }
    if (has_faults(s) && prng_chance(&s->prng, 1, 50)) {
        sim_count(s, SIM_FAULT_REORDER);
        return at + (int64_t)prng_below(&s->prng, 300 * MS);
    }
    if (has_faults(s) && s->profile.slow_network &&
        prng_chance(&s->prng, 1, 40)) {
        sim_count(s, SIM_FAULT_DELAY);
        at += (int64_t)prng_below(&s->prng, 6000 * MS); /* from another term */
        s->late_until_ns = at > s->late_until_ns ? at : s->late_until_ns;
        return at;
    }
    int64_t *last = &s->arrived[from - s->members][to - s->members];
    const int64_t backlog_ns = distance_backlog_ns(from, to);
    if (backlog_ns > 0 && may_overtake(f)) {
        sim_count(s, SIM_FAULT_OVERTAKES);
        last = &s->overtook[from - s->members][to - s->members];
    } else {
        at += backlog_ns;
    }
    *last = at > *last ? at : *last + 1;
    return *last;
}

void network_free(struct event *e)
{
    struct flight *f = container_of(e, struct flight, event);
    raft_message_fini(&f->message);
    buf_fini(&f->bytes);
    list_push(&f->from->sim->landed, &f->landed);
}

static struct flight *new_flight(struct sim *s)
{
    struct list *old = list_pop(&s->landed);
    struct flight *f = old != NULL ? container_of(old, struct flight, landed)
                                   : xmalloc(sizeof *f);
    *f = (struct flight){.topic = TOPIC_NONE};
    return f;
}

void network_init(struct sim *s)
{
    prng_init(&s->link_prng, s->options.seed ^ (UINT64_C(108) << 32));
    list_init(&s->landed);
}

void network_fini(struct sim *s)
{
    for (struct list *l; (l = list_pop(&s->landed)) != NULL;) {
        free(container_of(l, struct flight, landed));
    }
}

static void start_flight(struct sim *s, struct flight *f)
{
    const struct member *to = network_member(s, f->to);
    f->sent_ns = s->now_ns;
    f->directories = directories_for(&f->from->directories, f->to);
    int64_t at = to != NULL ? arrival(s, f, to) : s->now_ns + 10 * MS;
    if (f->message.type == RAFT_MSG_SNAPSHOT) {
        at += catch_up_transfer_ns(s);
    }
    sim_at(s, &f->event, at, arrive);
}

/* A copy that comes when it likes, whatever becomes of connections. */
static void fly_apart(struct sim *s, uint64_t from,
                      const struct raft_message *m)
{
    struct flight *f = new_flight(s);
    const uint64_t most_ms = prng_chance(&s->link_prng, 1, 2) ? 3000 : 10;
    f->from = network_member(s, from);
    f->to = m->to;
    f->sent_ns = INT64_MAX;
    f->directories = directories_for(&f->from->directories, f->to);
    raft_message_hold(&f->message, m);
    sim_at(s, &f->event,
           s->now_ns + 1 + (int64_t)prng_below(&s->link_prng, most_ms * MS),
           arrive);
}

static void fly(struct sim *s, uint64_t from, struct raft_message *take)
{
    struct flight *f = new_flight(s);
    f->from = network_member(s, from);
    f->to = take->to;
    raft_message_take(&f->message, take);
    f->is_lost = f->message.type == RAFT_MSG_SNAPSHOT &&
                 !member_export(f->from, &f->message, &f->bytes);
    start_flight(s, f);
}

/* With a write on it, and whatever else: the next one is there after a while.
 */
static void break_link(struct sim *s, const struct member *from,
                       const struct member *to)
{
    const uint64_t most_ms = prng_chance(&s->link_prng, 1, 8) ? 2000 : 100;
    const int64_t down_ns =
        1 + (int64_t)prng_below(&s->link_prng, most_ms * MS);
    s->linked_ns[from - s->members][to - s->members] = s->now_ns + down_ns;
    sim_count(s, SIM_FAULT_LINK_BREAKS);
    sim_note(s, "the connection from %u to %u ends", member_number(from),
             member_number(to));
}

/* What must become one entry, whatever happens on its way. */
static void send_proposal(struct sim *s, uint64_t from,
                          struct raft_message *take)
{
    const struct member *to = network_member(s, take->to);
    const bool weak = s->profile.weak_links && !s->healed_for_good;
    if (weak && prng_chance(&s->link_prng, 1, 6)) {
        sim_count(s, SIM_FAULT_DUPLICATE);
        sim_count(s, SIM_FAULT_PROPOSAL_DOUBLED);
        fly_apart(s, from, take);
    }
    fly(s, from, take);
    if (weak && to != NULL && prng_chance(&s->link_prng, 1, 100)) {
        break_link(s, network_member(s, from), to);
    }
}

void network_send(struct sim *s, uint64_t from, struct raft_message *take)
{
    const bool is_state = take->type == RAFT_MSG_SNAPSHOT;
    const uint64_t arrive_of = s->profile.lossy_network ? 6 : 40;
    if (has_faults(s) && !is_state && prng_chance(&s->prng, 1, arrive_of)) {
        sim_count(s, SIM_FAULT_DROP);
        raft_message_fini(take);
        return;
    }
    if (take->type == RAFT_MSG_PROPOSE) {
        send_proposal(s, from, take);
        return;
    }
    if (has_faults(s) && prng_chance(&s->prng, 1, 60)) {
        sim_count(s, SIM_FAULT_DUPLICATE);
        struct raft_message twice = {0};
        raft_message_hold(&twice, take);
        fly(s, from, &twice);
    }
    fly(s, from, take);
}

/* Lost, or doubled, whatever it is about. */
void network_say(void *member, uint64_t to, struct buf *take)
{
    struct member *m = member;
    struct sim *s = m->sim;
    const uint64_t arrive_of = s->profile.lossy_network ? 6 : 40;
    const bool lost = has_faults(s) && prng_chance(&s->prng, 1, arrive_of);
    const bool twice = has_faults(s) && prng_chance(&s->prng, 1, 60);
    if (lost || twice) {
        sim_count(s, lost ? SIM_FAULT_DROP : SIM_FAULT_DUPLICATE);
    }
    for (int i = lost ? 2 : twice ? 0 : 1; i < 2; i++) {
        struct flight *f = new_flight(s);
        f->topic = take->data[0];
        f->from = m;
        f->to = to;
        buf_append(&f->bytes, buf_bytes(take));
        start_flight(s, f);
    }
    buf_fini(take);
}

bool network_is_cut(const struct sim *s, const struct member *from,
                    const struct member *to)
{
    return s->cut[from - s->members][to - s->members];
}

bool network_is_whole(const struct sim *s)
{
    for (uint32_t a = 0; a < MEMBERS_MAX; a++) {
        for (uint32_t b = 0; b < MEMBERS_MAX; b++) {
            if (s->cut[a][b]) {
                return false;
            }
        }
    }
    return true;
}

int64_t network_connected_ms(void *member, uint64_t to)
{
    const struct member *m = member;
    const struct sim *s = m->sim;
    const struct member *other = network_member(m->sim, to);
    if (other == NULL || !other->up || network_is_cut(s, m, other) ||
        network_is_cut(s, other, m)) {
        return -1;
    }
    int64_t since = s->linked_ns[m - s->members][other - s->members];
    const int64_t back = s->linked_ns[other - s->members][m - s->members];
    since = back > since ? back : since;
    since = m->up_since_ns > since ? m->up_since_ns : since;
    since = other->up_since_ns > since ? other->up_since_ns : since;
    return since > s->now_ns ? -1 : (s->now_ns - since) / MS;
}

static void set_cut(struct sim *s, uint32_t from, uint32_t to, bool cut)
{
    if (s->cut[from][to] && !cut) {
        s->linked_ns[from][to] = s->now_ns;
    }
    s->cut[from][to] = cut;
}

void network_heal(struct sim *s)
{
    for (uint32_t a = 0; a < MEMBERS_MAX; a++) {
        for (uint32_t b = 0; b < MEMBERS_MAX; b++) {
            set_cut(s, a, b, false);
        }
    }
}

void network_isolate(struct sim *s, const struct member *m)
{
    const uint32_t one = member_number(m) - 1;
    for (uint32_t i = 0; i < MEMBERS_MAX; i++) {
        set_cut(s, one, i, i != one);
        set_cut(s, i, one, i != one);
    }
    sim_count(s, SIM_FAULT_PARTITION_ALONE);
    sim_note(s, "%u is cut off", member_number(m));
}

/* Splits in two, isolates one, cuts one direction only, or leaves one between
 * two sides that hear of each other through it alone. */
void network_partition(struct sim *s)
{
    static const enum sim_fault names[] = {
        SIM_FAULT_PARTITION_SIDES, SIM_FAULT_PARTITION_ALONE,
        SIM_FAULT_PARTITION_ONE_WAY, SIM_FAULT_PARTITION_BRIDGE};
    const uint32_t n = s->members_count;
    const uint64_t kind = prng_below(&s->prng, n < 3 ? 3 : 4);
    const uint32_t side = (uint32_t)prng_below(&s->prng, 1u << n);
    const uint32_t one = member_number(sim_pick(s, &s->prng)) - 1;
    for (uint32_t a = 0; a < MEMBERS_MAX; a++) {
        for (uint32_t b = 0; b < MEMBERS_MAX; b++) {
            const bool apart = ((side >> a) & 1) != ((side >> b) & 1);
            set_cut(s, a, b,
                    kind == 0   ? apart
                    : kind == 1 ? (a == one) != (b == one)
                    : kind == 2 ? a == one && b != one
                                : apart && a != one && b != one);
        }
    }
    sim_count(s, names[kind]);
    sim_note(s, "partition kind %u side %x one %u", (unsigned)kind, side, one);
}
