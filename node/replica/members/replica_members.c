/* Changes of the membership as they are asked for: on whichever member, judged
 * and proposed by the leader, one at a time.
 *
 *   asked here -> leader: an order in its list
 *              -> others: told to the leader, which takes it as its own
 *   order      -> judged (strict reconfiguration check, learners in sync)
 *              -> proposed -> applied: whoever asked sees its own ticket
 *              -> refused: whoever asked is told
 *
 * A leader keeps at most one order in the log.  An order that its leader takes
 * along when it loses the leadership is forgotten: who asked hears nothing
 * before its time is over, as it cannot be known what became of it.
 *
 * UPDATE and PUBLISH change no configuration: they are entries like any other.
 */

#include <stdio.h>
#include <stdlib.h>

#include "lib/base/codec.h"
#include "lib/base/hash/sha1.h"
#include "lib/base/must.h"
#include "node/bootstrap/identity.h"
#include "node/replica/replica_internal.h"

/* --- answers --- */

static size_t split_urls(const char *list, struct bytes *to)
{
    size_t count = 0;
    while (*list != '\0' && count < ADMIN_URLS_MAX) {
        const size_t size = strcspn(list, ",");
        to[count++] = (struct bytes){(const uint8_t *)list, size};
        list += size;
        list += *list == ',';
    }
    return count;
}

static void tell_member(struct replica *r, size_t at, struct admin_member *ret)
{
    const struct membership_member *m = &r->membership->members[at];
    struct member_urls *urls = &r->told_urls[at];
    *ret = (struct admin_member){
        .id = m->id,
        .name = m->started ? bytes_of(m->name) : BYTES_NONE,
        .peer_urls = urls->peer,
        .peer_urls_count = split_urls(m->peer_urls, urls->peer),
        .client_urls = urls->client,
        .client_urls_count = split_urls(m->client_urls, urls->client),
        .is_learner = membership_is_learner(r->membership, m->id)};
}

void replica_answer_members(struct replica *r, struct admin_members *call)
{
    for (size_t i = 0; i < r->membership->count; i++) {
        tell_member(r, i, &r->told[i]);
        if (call->op == ADMIN_MEMBER_ADD && r->told[i].id == call->id) {
            call->member = r->told[i];
        }
    }
    call->members = r->told;
    call->members_count = r->membership->count;
    call->hash = membership_hash(r->membership);
}

/* --- asking --- */

static int compare_bytes(const void *a, const void *b)
{
    return bytes_compare(*(const struct bytes *)a, *(const struct bytes *)b);
}

/* etcd's rule: the first eight bytes of a SHA-1 over the sorted URLs, the
 * cluster's token and the second. */
static uint64_t new_id(struct replica *r, const struct bytes *peer_urls,
                       size_t count)
{
    struct bytes urls[ADMIN_URLS_MAX];
    struct buf text = {0};
    char second[24];
    uint8_t hash[SHA1_SIZE];
    memcpy(urls, peer_urls, count * sizeof urls[0]);
    qsort(urls, count, sizeof urls[0], compare_bytes);
    for (size_t i = 0; i < count; i++) {
        buf_append(&text, urls[i]);
    }
    if (r->options.cluster_token != NULL) {
        buf_append(&text, bytes_of(r->options.cluster_token));
    }
    (void)snprintf(second, sizeof second, "%lld",
                   (long long)(r->clock.wall_ns / INT64_C(1000000000)));
    buf_append(&text, bytes_of(second));
    sha1(buf_bytes(&text), hash);
    buf_fini(&text);
    return get_u64_be(hash);
}

static enum status check_urls(const struct bytes *urls, size_t count)
{
    char joined[MEMBERSHIP_URLS_MAX + 1] = "";
    char stripped[MEMBERSHIP_URLS_MAX + 1];
    struct fault fault;
    size_t size = 0;
    if (count == 0 || count > ADMIN_URLS_MAX) {
        return ST_MEMBER_BAD_URLS;
    }
    for (size_t i = 0; i < count; i++) {
        const struct bytes url = urls[i];
        if (url.size == 0 || memchr(url.data, ',', url.size) != NULL ||
            memchr(url.data, 0, url.size) != NULL ||
            size + url.size + 1 >= sizeof joined) {
            return ST_MEMBER_BAD_URLS;
        }
        size += (size_t)snprintf(joined + size, sizeof joined - size, "%s%.*s",
                                 i > 0 ? "," : "", (int)url.size,
                                 (const char *)url.data);
    }
    return identity_strip_urls(joined, stripped, sizeof stripped, &fault) ==
                   ST_OK
               ? ST_OK
               : ST_MEMBER_BAD_URLS;
}

/* What can be said without asking anybody. */
static enum status check_call(const struct admin_members *call)
{
    if (call->op == ADMIN_MEMBER_ADD || call->op == ADMIN_MEMBER_UPDATE) {
        return check_urls(call->peer_urls, call->peer_urls_count);
    }
    if (call->op != ADMIN_MEMBER_CHANGE) {
        return ST_OK;
    }
    if (call->changes_count == 0 ||
        call->changes_count > ADMIN_MEMBER_CHANGES_MAX) {
        return ST_TOO_MANY_OPS;
    }
    enum status st = ST_OK;
    for (size_t i = 0; i < call->changes_count && st == ST_OK; i++) {
        const struct admin_member_change *c = &call->changes[i];
        if (c->op == ADMIN_MEMBER_ADD) {
            st = check_urls(c->peer_urls, c->peer_urls_count);
        } else if (c->op != ADMIN_MEMBER_REMOVE &&
                   c->op != ADMIN_MEMBER_PROMOTE) {
            st = ST_UNSUPPORTED;
        }
    }
    return st;
}

void replica_members(struct replica *r, struct admin_members *call)
{
    call->members = NULL;
    call->members_count = 0;
    if (call->op == ADMIN_MEMBER_LIST) {
        replica_submit(r, &call->call, PENDING_MEMBERS, false, ST_OK);
        return;
    }
    enum status st = replica_has_leader(r);
    /* The leader checks this too, unless it is too old to decode the order. */
    if (st == ST_OK && call->op == ADMIN_MEMBER_SET_WITNESS &&
        !replica_leads(r) &&
        replica_format_up_to(r, STORE_WITNESS_FORMAT) < STORE_WITNESS_FORMAT) {
        st = ST_OLD_MEMBER;
    }
    const enum status bad = check_call(call);
    st = bad != ST_OK ? bad : st;
    replica_submit(r, &call->call, PENDING_MEMBERS, true, st);
}

static void join_urls(const struct bytes *urls, size_t count, struct buf *to)
{
    for (size_t i = 0; i < count; i++) {
        if (i > 0) {
            buf_append_byte(to, ',');
        }
        buf_append(to, urls[i]);
    }
}

static const enum membership_op ops[] = {
    [ADMIN_MEMBER_ADD] = MEMBERSHIP_ADD,
    [ADMIN_MEMBER_REMOVE] = MEMBERSHIP_REMOVE,
    [ADMIN_MEMBER_UPDATE] = MEMBERSHIP_UPDATE,
    [ADMIN_MEMBER_PROMOTE] = MEMBERSHIP_PROMOTE,
    [ADMIN_MEMBER_SET_WITNESS] = MEMBERSHIP_SET_WITNESS,
    [ADMIN_MEMBER_REMOVE_WITNESS] = MEMBERSHIP_REMOVE_WITNESS};

static void encode_several(struct replica *r,
                           const struct membership_stamp *stamp,
                           struct admin_members *call)
{
    struct membership_change list[ADMIN_MEMBER_CHANGES_MAX];
    struct buf urls[ADMIN_MEMBER_CHANGES_MAX] = {{0}};
    must(call->changes_count <= ADMIN_MEMBER_CHANGES_MAX);
    for (size_t i = 0; i < call->changes_count; i++) {
        struct admin_member_change *c = &call->changes[i];
        if (c->op == ADMIN_MEMBER_ADD) {
            c->id = new_id(r, c->peer_urls, c->peer_urls_count);
            join_urls(c->peer_urls, c->peer_urls_count, &urls[i]);
        }
        list[i] = (struct membership_change){.op = ops[c->op],
                                             .id = c->id,
                                             .is_learner = c->is_learner,
                                             .peer_urls = buf_bytes(&urls[i])};
    }
    membership_encode(stamp, list, call->changes_count, &r->command);
    for (size_t i = 0; i < call->changes_count; i++) {
        buf_fini(&urls[i]);
    }
}

static struct membership_change own_words(const struct replica *r)
{
    const struct replica_options *o = &r->options;
    return (struct membership_change){
        .op = MEMBERSHIP_PUBLISH,
        .id = o->member_id,
        .name = membership_cut_name(bytes_of(o->name), MEMBERSHIP_NAME_MAX),
        .client_urls = bytes_of(o->client_urls)};
}

bool replica_is_published(const struct replica *r)
{
    const struct membership_member *own =
        membership_find(r->membership, r->options.member_id);
    const struct membership_change words = own_words(r);
    if (own == NULL) {
        return false;
    }
    return (own->started && bytes_equal(bytes_of(own->name), words.name) &&
            bytes_equal(bytes_of(own->client_urls), words.client_urls)) ||
           membership_check(r->membership, &words) != ST_OK; /* too long */
}

/* The command of a queued call into r->command. */
void replica_encode_members(struct replica *r, const struct pending *p)
{
    struct admin_members *call =
        container_of(p->call, struct admin_members, call);
    const struct membership_stamp stamp = {p->ticket, r->options.member_id};
    struct buf urls = {0};
    struct membership_change c = {0};
    buf_clear(&r->command);
    if (call->op == ADMIN_MEMBER_CHANGE) {
        encode_several(r, &stamp, call);
        return;
    }
    if (call == &r->publish) {
        c = own_words(r);
    } else if (call->op == ADMIN_MEMBER_SET_WITNESS) {
        c = (struct membership_change){.op = ops[call->op],
                                       .id = call->id,
                                       .name = call->witness_key,
                                       .peer_urls = call->witness_address};
    } else {
        if (call->op == ADMIN_MEMBER_ADD) {
            call->id = new_id(r, call->peer_urls, call->peer_urls_count);
        }
        join_urls(call->peer_urls, call->peer_urls_count, &urls);
        c = (struct membership_change){.op = ops[call->op],
                                       .id = call->id,
                                       .is_learner = call->is_learner,
                                       .peer_urls = buf_bytes(&urls)};
    }
    membership_encode(&stamp, &c, 1, &r->command);
    buf_fini(&urls);
}

bool replica_is_order(const struct replica *r, const struct pending *p)
{
    const struct admin_members *call =
        container_of(p->call, struct admin_members, call);
    return p->kind == PENDING_MEMBERS && call != &r->publish &&
           call->op != ADMIN_MEMBER_UPDATE;
}

/* --- orders --- */

void replica_order(struct replica *r, struct pending *p)
{
    replica_encode_members(r, p);
    p->question.order = payload_copy_of(buf_bytes(&r->command));
    question_ask(r, p);
}

/* --- the leader's orders --- */

static enum status propose(struct replica *r, struct bytes command,
                           const struct membership_change *changes,
                           size_t count)
{
    struct raft_conf_change cc;
    if (!membership_to_raft(changes, count, &cc)) {
        return ST_INVALID;
    }
    cc.context = command;
    struct payload *encoded =
        raft_conf_change_encode(RAFT_ENTRY_CONF_CHANGE_V2, &cc);
    const uint64_t size = payload_bytes(encoded).size;
    payload_drop(encoded);
    if (!r->options.reserve(r->options.host, size)) {
        return ST_NO_SPACE;
    }
    const enum status st =
        raft_propose_conf_change(r->raft, RAFT_ENTRY_CONF_CHANGE_V2, &cc);
    if (st != ST_OK) {
        r->options.unreserve(r->options.host, size);
    }
    return st;
}

/* True when one left the list. */
static bool lead_one(struct replica *r)
{
    struct question *q = container_of(r->orders.next, struct question, link);
    struct membership_stamp stamp;
    struct membership_change changes[RAFT_CHANGES_MAX];
    size_t count = 0;
    const struct bytes command = payload_bytes(q->order);
    enum status st = membership_decode(command, &stamp, changes, &count);
    must(st == ST_OK); /* it was, when it came */
    st = replica_judge(r, changes, count);
    if (st == ST_OK && replica_hands_on(r, changes, count)) {
        return false;
    }
    if (st == ST_OK) {
        st = propose(r, command, changes, count);
        if (st == ST_NO_LEADER || st == ST_TOO_MANY) {
            return false; /* the leadership is being handed on, or wait */
        }
    }
    r->hands_on = false;
    if (st != ST_OK) {
        question_refuse(r, q, st);
        return true;
    }
    r->order_out = true;
    r->order_ticket = stamp.ticket;
    r->order_member = stamp.member;
    question_granted(r, q);
    return true;
}

/* Not beside another change, which may be in what is not applied yet. */
static bool may_lead_one(const struct replica *r)
{
    struct raft_status s;
    raft_status(r->raft, &s);
    return s.committed_in_term && s.applied >= s.hard.commit && !s.is_joint;
}

/* Every change of the voters takes the witness out of Raft's configuration.
 * The leader puts it back when there are two voters again. */
static void restore_witness(struct replica *r)
{
    const struct membership *m = r->membership;
    const bool is_due = m->witness.id != m->conf.witness &&
                        m->conf.voters_count == 2 && !r->order_out;
    if (!is_due || !may_lead_one(r)) {
        return;
    }
    const struct membership_stamp nobody = {};
    const struct membership_change c = {.op = MEMBERSHIP_SET_WITNESS,
                                        .id = m->witness.id,
                                        .name = bytes_of(m->witness.key),
                                        .peer_urls =
                                            bytes_of(m->witness.address)};
    buf_clear(&r->command);
    membership_encode(&nobody, &c, 1, &r->command);
    if (propose(r, buf_bytes(&r->command), &c, 1) == ST_OK) {
        r->order_out = true;
        r->order_ticket = nobody.ticket;
        r->order_member = nobody.member;
    }
}

void replica_lead_orders(struct replica *r)
{
    const uint64_t term = raft_term(r->raft);
    if (!replica_leads(r) || term != r->order_term) {
        r->order_out = r->hands_on = false;
        r->order_term = term;
    }
    if (list_is_empty(&r->orders)) {
        restore_witness(r);
    }
    if (list_is_empty(&r->orders) || !may_lead_one(r)) {
        return;
    }
    while (!r->order_out && !list_is_empty(&r->orders) && lead_one(r)) {
    }
}

/* --- saying who this member is --- */

static void published(struct kv_call *call)
{
    struct admin_members *m = container_of(call, struct admin_members, call);
    struct replica *r = container_of(m, struct replica, publish);
    r->publish_out = false; /* what failed is tried at the next tick */
}

void replica_publish(struct replica *r)
{
    const struct replica_options *o = &r->options;
    if (o->name == NULL || r->publish_out || r->stopped || r->removed ||
        !r->publish_due || replica_has_leader(r) != ST_OK) {
        return;
    }
    r->publish_due = false;
    if (r->membership->conf.voters_count == 0) {
        return; /* it waits for the state */
    }
    if (membership_find(r->membership, o->member_id) == NULL ||
        replica_is_published(r)) {
        return;
    }
    r->publish_out = true;
    r->publish = (struct admin_members){.call = {.done = published},
                                        .op = ADMIN_MEMBER_UPDATE};
    replica_submit(r, &r->publish.call, PENDING_MEMBERS, true, ST_OK);
}
