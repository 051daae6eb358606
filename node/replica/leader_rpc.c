/* Requests to the leader (leader_rpc.h), and their frames:
 *
 *   TOPIC_LEASES
 *     u8 1, then for each request: varint number, u8 op, svarint id
 *     u8 2, varint applied index, then for each response: varint number,
 *           svarint ttl, svarint granted ttl
 *   TOPIC_ORDERS
 *     u8 1, the sender's membership command
 *           (node/replica/members/membership.h)
 *     u8 2, u64 number, sized name of a status: a refusal
 *
 * The lease requests of one loop iteration share a frame, and so do the
 * responses. */

#include "node/replica/leader_rpc.h"

#include <stdlib.h>

#include "lib/base/codec.h"
#include "lib/base/must.h"
#include "node/replica/replica_internal.h"

#define FRAME_REQUESTS_MAX 4096
#define OTHERS_MAX         65536 /* limit on other members' waiting requests */
#define CHANGES_MAX        64    /* limit on waiting membership requests */
#define RETRY_NS           (500 * INT64_C(1000000))

enum { REQUESTS = 1, RESPONSES = 2 };

/* The responses to one member, collected during a loop iteration. */
struct replies {
    struct list link;
    uint64_t to;
    struct buf body;
};

static struct question *question_of(struct list *link)
{
    return container_of(link, struct question, link);
}

void questions_init(struct questions *t)
{
    list_init(&t->queued);
    list_init(&t->forwarded);
    list_init(&t->ordered);
    list_init(&t->answered);
    list_init(&t->replies);
}

/* Frees a request from another member. */
static void forget(struct replica *r, struct question *q)
{
    must(q->from != 0 && r->questions.others_count > 0);
    r->questions.others_count--;
    list_remove(&q->link);
    payload_drop(q->order);
    free(q);
}

static void requeue_list(struct replica *r, struct list *from)
{
    struct list *link;
    while ((link = list_pop(from)) != NULL) {
        struct question *q = question_of(link);
        if (q->from == 0) {
            q->renewed = false;
            list_push(&r->questions.queued, link);
        } else if (q->order != NULL) {
            question_refuse(r, q, ST_NO_LEADER);
        } else {
            forget(r, q);
        }
    }
}

/* Empties the leader's lists when leadership ends. Local requests are queued
 * for the next leader; other members resend their own. */
static void requeue_all(struct replica *r)
{
    requeue_list(r, &r->leases.waiting);
    requeue_list(r, &r->leases.confirming);
    requeue_list(r, &r->leases.asked);
    requeue_list(r, &r->orders);
}

void questions_fini(struct replica *r)
{
    struct list *link;
    /* This frees other members' requests. No local ones are left by now. */
    requeue_all(r);
    while ((link = list_pop(&r->questions.replies)) != NULL) {
        struct replies *replies = container_of(link, struct replies, link);
        buf_fini(&replies->body);
        free(replies);
    }
    must(r->questions.others_count == 0);
}

/* --- sending this member's requests to the leader --- */

struct pending *question_call(struct question *q)
{
    must(q->from == 0);
    return container_of(q, struct pending, question);
}

void question_ask(struct replica *r, struct pending *p)
{
    p->question.number = p->ticket;
    list_push(&r->questions.queued, &p->question.link);
    pending_set_asking(&r->pending, p);
}

static void send_change_request(const struct replica *r, uint64_t to,
                                const struct payload *order)
{
    struct buf frame = {0};
    write_u8(&frame, TOPIC_ORDERS);
    write_u8(&frame, ORDER_ASKED);
    buf_append(&frame, payload_bytes(order));
    r->options.say(r->options.host, to, &frame);
}

static void send_queued(struct replica *r, uint64_t leader)
{
    struct questions *t = &r->questions;
    struct buf frame = {0};
    struct list *link;
    size_t count = 0;
    if (list_is_empty(&t->forwarded)) {
        t->again_ns = r->clock.now_ns + RETRY_NS;
    }
    while ((link = list_pop(&t->queued)) != NULL) {
        const struct question *q = question_of(link);
        if (q->order != NULL) {
            list_push(&t->ordered, link);
            t->order_again_ns = r->clock.now_ns + RETRY_NS;
            send_change_request(r, leader, q->order);
            continue;
        }
        list_push(&t->forwarded, link);
        if (count++ == 0) {
            write_u8(&frame, TOPIC_LEASES);
            write_u8(&frame, REQUESTS);
        }
        write_varint(&frame, q->number);
        write_u8(&frame, (uint8_t)q->op);
        write_svarint(&frame, q->id);
        if (count == FRAME_REQUESTS_MAX) {
            r->options.say(r->options.host, leader, &frame);
            count = 0;
        }
    }
    if (count > 0) {
        r->options.say(r->options.host, leader, &frame);
    }
}

void questions_route(struct replica *r)
{
    struct questions *t = &r->questions;
    const uint64_t leader = raft_leader(r->raft);
    const uint64_t term = raft_term(r->raft);
    if (term != t->term || !replica_leads(r)) {
        requeue_all(r);
    }
    if (term != t->term) {
        t->term = term;
        t->again_ns = 0;
        list_splice(&t->queued, &t->ordered);
    }
    if (r->clock.now_ns >= t->again_ns) {
        list_splice(&t->forwarded, &t->queued); /* keep the older ones first */
        list_splice(&t->queued, &t->forwarded);
    }
    if (r->clock.now_ns >= t->order_again_ns && leader != RAFT_NONE &&
        !replica_leads(r) && replica_is_connected(r, leader)) {
        /* Resending is safe, because the leader drops duplicates. */
        list_splice(&t->queued, &t->ordered);
    }
    if (list_is_empty(&t->queued) || leader == RAFT_NONE) {
        return;
    }
    if (!replica_leads(r)) {
        send_queued(r, leader);
        return;
    }
    struct list *link;
    while ((link = list_pop(&t->queued)) != NULL) {
        list_push(question_of(link)->order != NULL ? &r->orders
                                                   : &r->leases.asked,
                  link);
    }
}

/* Returns the local request with that number and kind, or NULL if it was
 * canceled or has completed. */
static struct question *find(struct replica *r, uint64_t number,
                             enum pending_kind kind)
{
    struct pending *p = pending_find(&r->pending, number);
    return p != NULL && p->place == PENDING_ASKING && p->kind == kind
               ? &p->question
               : NULL;
}

static void set_answered(struct replica *r, struct question *q)
{
    list_remove(&q->link);
    list_push(&r->questions.answered, &q->link);
}

static void handle_responses(struct replica *r, struct reader *in)
{
    const uint64_t index = read_varint(in);
    while (in->left.size > 0) {
        const uint64_t number = read_varint(in);
        const int64_t ttl_s = read_svarint(in);
        const int64_t granted_ttl_s = read_svarint(in);
        if (!reader_ok(in)) {
            return;
        }
        struct question *q = find(r, number, PENDING_LEASE);
        if (q != NULL) {
            q->ttl_s = ttl_s;
            q->granted_ttl_s = granted_ttl_s;
            q->counts_at = index;
            set_answered(r, q);
        }
    }
}

static void handle_refusal(struct replica *r, uint64_t number, enum status st)
{
    struct question *q = find(r, number, PENDING_MEMBERS);
    /* ST_NO_LEADER does not end the request, which is retried with the next
     * leader. */
    if (q != NULL && st != ST_NO_LEADER) {
        q->refused = st;
        q->counts_at = replica_confirm(r);
        set_answered(r, q);
    }
}

/* Returns true if the leader has found the lease, and the response can be built
 * without reading this member's store. That holds for renewals, and for TTL
 * queries that do not ask for the lease's keys, such as a mount's lookup of
 * .keelfs/leases/ID. */
static bool needs_no_store(struct question *q)
{
    if (q->op == KV_LEASE_KEEPALIVE) {
        return q->ttl_s > 0;
    }
    return q->op == KV_LEASE_TTL && q->granted_ttl_s > 0 &&
           !container_of(question_call(q)->call, struct kv_lease, call)
                ->with_keys;
}

/* Returns true if the response may be delivered. A lease response normally
 * waits until this member has applied as many entries as the leader had. On a
 * slow disk, a response that does not need the store skips that wait, because
 * the client would otherwise send its next renewal too late. */
static bool is_due(const struct replica *r, struct question *q)
{
    if (q->order != NULL) {
        return replica_is_confirmed(r, q->counts_at);
    }
    return q->counts_at <= store_applied_index(r->store) ||
           (replica_disk_is_slow(r) && needs_no_store(q));
}

bool questions_finish(struct replica *r)
{
    struct questions *t = &r->questions;
    bool any = false;
    /* Work on a separate list, because a done() callback may cancel any of the
     * requests. */
    struct list now;
    list_init(&now);
    list_splice(&now, &t->answered);
    while (!list_is_empty(&now)) {
        struct question *q = question_of(list_pop(&now));
        if (!is_due(r, q)) {
            list_push(&t->answered, &q->link);
        } else if (q->order != NULL) {
            question_refuse(r, q, q->refused);
            any = true;
        } else {
            lease_complete(r, q);
            any = true;
        }
    }
    return any;
}

/* --- requests from other members --- */

static void accept_request(struct replica *r, struct list *to,
                           struct question question)
{
    struct question *q = xmalloc(sizeof *q);
    *q = question;
    list_init(&q->link);
    list_push(to, &q->link);
    r->questions.others_count++;
}

static void handle_lease_requests(struct replica *r, uint64_t from,
                                  struct reader *in)
{
    while (in->left.size > 0 && r->questions.others_count < OTHERS_MAX) {
        const uint64_t number = read_varint(in);
        const uint8_t op = read_u8(in);
        const int64_t id = read_svarint(in);
        if (!reader_ok(in) ||
            (op != KV_LEASE_KEEPALIVE && op != KV_LEASE_TTL)) {
            return;
        }
        accept_request(r, &r->leases.asked,
                       (struct question){.from = from,
                                         .number = number,
                                         .op = (enum kv_lease_op)op,
                                         .id = id});
    }
}

static void send_refusal(struct replica *r, uint64_t to, uint64_t number,
                         enum status st)
{
    /* Only the simulator (tests/sim) sends a member a request in its own
     * name. */
    if (to == r->options.member_id) {
        handle_refusal(r, number, st);
        return;
    }
    struct buf frame = {0};
    write_u8(&frame, TOPIC_ORDERS);
    write_u8(&frame, ORDER_REFUSED);
    write_u64(&frame, number);
    write_sized(&frame, bytes_of(status_name(st)));
    r->options.say(r->options.host, to, &frame);
}

/* Refuses a request whose ID the leader has already recorded as seen (dedup.h).
 * A resent copy will be dropped as a duplicate, so the refusal is saved, to be
 * sent again in that case. */
static void refuse_accepted(struct replica *r, uint64_t from, uint64_t number,
                            enum status st)
{
    struct questions *t = &r->questions;
    const size_t at = t->refusals_count++ % QUESTIONS_REFUSALS_MAX;
    t->refusals[at] = (struct refusal){raft_term(r->raft), from, number, st};
    send_refusal(r, from, number, st);
}

/* Handles a resent membership request. If this leader refused the request
 * earlier in this term, sends the same refusal again; otherwise does
 * nothing. */
static void repeat_refusal(struct replica *r,
                           const struct membership_stamp *stamp)
{
    for (size_t i = 0; i < QUESTIONS_REFUSALS_MAX; i++) {
        const struct refusal *f = &r->questions.refusals[i];
        if (f->term == raft_term(r->raft) && f->from == stamp->member &&
            f->number == stamp->ticket) {
            send_refusal(r, f->from, f->number, f->why);
            return;
        }
    }
}

static void handle_change_request(struct replica *r, uint64_t from,
                                  struct bytes command)
{
    struct membership_stamp stamp;
    struct membership_change changes[RAFT_CHANGES_MAX];
    size_t count;
    if (membership_decode(command, &stamp, changes, &count) != ST_OK ||
        from != stamp.member) {
        return;
    }
    count = 0;
    list_each (link, &r->orders) {
        count++;
    }
    if (!replica_leads(r)) {
        send_refusal(r, stamp.member, stamp.ticket, ST_NO_LEADER);
    } else if (!replica_takes(r, &stamp)) {
        repeat_refusal(r, &stamp);
    } else if (count >= CHANGES_MAX) {
        refuse_accepted(r, stamp.member, stamp.ticket, ST_TOO_MANY);
    } else {
        accept_request(r, &r->orders,
                       (struct question){.from = stamp.member,
                                         .number = stamp.ticket,
                                         .order = payload_copy_of(command)});
    }
}

/* --- the leader's responses --- */

void question_refuse(struct replica *r, struct question *q, enum status st)
{
    if (q->from == 0) {
        pending_finish(&r->pending, question_call(q), st);
    } else {
        refuse_accepted(r, q->from, q->number, st);
        forget(r, q);
    }
}

void question_granted(struct replica *r, struct question *q)
{
    if (q->from == 0) {
        list_remove(&q->link);
        list_push(&r->questions.ordered, &q->link);
    } else {
        forget(r, q);
    }
}

static struct buf *replies_to(struct replica *r, uint64_t member)
{
    struct list *all = &r->questions.replies;
    list_each (link, all) {
        struct replies *at = container_of(link, struct replies, link);
        if (at->to == member) {
            return &at->body;
        }
    }
    struct replies *new = xcalloc(1, sizeof *new);
    new->to = member;
    list_init(&new->link);
    list_push(all, &new->link);
    return &new->body;
}

void question_answer(struct replica *r, struct question *q)
{
    if (q->from == 0) {
        lease_complete(r, q);
        return;
    }
    struct buf *body = replies_to(r, q->from);
    write_varint(body, q->number);
    write_svarint(body, q->ttl_s);
    write_svarint(body, q->granted_ttl_s);
    forget(r, q);
}

void questions_send_replies(struct replica *r)
{
    struct list *link;
    while ((link = list_pop(&r->questions.replies)) != NULL) {
        struct replies *replies = container_of(link, struct replies, link);
        struct buf frame = {0};
        write_u8(&frame, TOPIC_LEASES);
        write_u8(&frame, RESPONSES);
        write_varint(&frame, store_applied_index(r->store));
        buf_append(&frame, buf_bytes(&replies->body));
        r->options.say(r->options.host, replies->to, &frame);
        buf_fini(&replies->body);
        free(replies);
    }
}

/* --- decoding received frames --- */

static enum status status_named(struct bytes name)
{
#define ONE(name, text, error, grpc) ST_##name,
    static const enum status all[] = {STATUS_TABLE(ONE)};
#undef ONE
    for (size_t i = 0; i < count_of(all); i++) {
        if (all[i] != ST_OK &&
            bytes_equal(bytes_of(status_name(all[i])), name)) {
            return all[i];
        }
    }
    return ST_UNHEALTHY; /* an unknown status, from a later release */
}

static void handle_lease_frame(struct replica *r, uint64_t from,
                               struct reader *in)
{
    const uint8_t what = read_u8(in);
    if (what == REQUESTS && replica_leads(r)) {
        handle_lease_requests(r, from, in);
    } else if (what == RESPONSES) {
        handle_responses(r, in);
    }
}

static void handle_membership_frame(struct replica *r, uint64_t from,
                                    struct reader *in)
{
    const uint8_t what = read_u8(in);
    if (what == ORDER_ASKED) {
        handle_change_request(r, from, in->left);
    } else if (what == ORDER_REFUSED) {
        const uint64_t number = read_u64(in);
        const struct bytes name = read_sized(in);
        if (reader_done(in) && from == raft_leader(r->raft)) {
            handle_refusal(r, number, status_named(name));
        }
    }
}

void replica_hear(struct replica *r, uint64_t from, struct bytes frame)
{
    struct reader in = reader_of(frame);
    const uint8_t topic = read_u8(&in);
    if (!reader_ok(&in) || from == 0) {
        return;
    }
    if (topic == TOPIC_LEASES && from != r->options.member_id) {
        handle_lease_frame(r, from, &in);
    } else if (topic == TOPIC_ORDERS) {
        handle_membership_frame(r, from, &in);
    } else if (topic == TOPIC_READ_LEASES && from != r->options.member_id) {
        replica_hear_about_reads(r, from, &in);
    } else if (topic == TOPIC_RANGE_LEASES && from != r->options.member_id) {
        replica_hear_about_ranges(r, from, &in);
    } else if (topic == TOPIC_REPAIR && from != r->options.member_id) {
        replica_hear_about_repair(r, from, &in);
    } else if (topic == TOPIC_CAPACITY && from != r->options.member_id) {
        replica_hear_about_space(r, from, &in);
    }
}
