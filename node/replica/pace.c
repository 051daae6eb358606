#include "node/replica/pace.h"

#include "node/replica/replica_internal.h"

#define QUICK_LINK_NS (5 * INT64_C(1000000))
/* The time constant with which pace.arrived decays. */
#define RECENT_MS 500

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* Sizes follow from that of a chunk, 128 KiB, so that they shrink with it in
 * the simulator. */
static uint64_t chunk_bytes(const struct replica *r)
{
    return r->options.piece_bytes_max;
}

static bool is_large(const struct replica *r, uint64_t size)
{
    return size > chunk_bytes(r) / 8;
}

bool pace_link_is_quick(const struct replica *r, uint64_t member)
{
    const struct replica_options *o = &r->options;
    int64_t least_ns;
    if (o->round_trip_ns == NULL || member == o->member_id) {
        return true;
    }
    return o->round_trip_ns(o->host, member, &least_ns) < QUICK_LINK_NS &&
           (o->connected_ms == NULL || o->connected_ms(o->host, member) >= 0);
}

/* Whether the links that a write needs are quick: that to the leader, or the
 * leader's links to a quorum. */
static bool has_quick_links(const struct replica *r)
{
    if (!replica_leads(r)) {
        return pace_link_is_quick(r, raft_leader(r->raft));
    }
    const struct membership_conf *c = &r->membership->conf;
    size_t quick = 0;
    for (size_t i = 0; i < c->voters_count; i++) {
        quick += pace_link_is_quick(r, c->voters[i]);
    }
    return quick > c->voters_count / 2 || raft_leads_alone(r->raft);
}

bool pace_admits(const struct replica *r, uint64_t batched)
{
    const struct pace *p = &r->pace;
    /* Two writes always fit: one travels to the leader, and one from it. */
    const uint64_t least = 2 * chunk_bytes(r);
    const uint64_t start = p->last_write > least ? p->last_write : least;
    return p->in_transit + batched <= start + p->arrived || has_quick_links(r);
}

/* The leader passes nothing on before the whole message has arrived. */
bool pace_ends_message(const struct replica *r, uint64_t batched)
{
    return batched > chunk_bytes(r) * 3 / 4 && !replica_leads(r) &&
           !has_quick_links(r);
}

void pace_restart_timeout(struct replica *r, struct pending *p)
{
    /* A write waits again each time that it is lost or rebuilt. If each of
     * those waits counted, it might never time out. */
    const bool was_proposed = p->term != 0;
    if (p->call->timeout_ms == 0 && !was_proposed && !has_quick_links(r)) {
        pending_set_deadline(&r->pending, p, replica_deadline_of(r, p->call));
    }
}

void pace_note_batched(struct replica *r, uint64_t size)
{
    if (is_large(r, size)) {
        r->pace.last_write = size;
    }
}

void pace_note_proposed(struct replica *r, uint64_t size)
{
    if (is_large(r, size)) {
        r->pace.unapplied += size;
        r->pace.in_transit += size;
    }
}

static void limit_transit(struct pace *p, uint64_t most)
{
    if (p->in_transit > most) {
        p->arrived += p->in_transit - most;
        p->in_transit = most;
    }
}

void pace_note_logged(struct replica *r, uint64_t size)
{
    struct pace *p = &r->pace;
    if (is_large(r, size) && !replica_leads(r)) {
        limit_transit(p, p->in_transit - smaller(size, p->in_transit));
    }
}

void pace_note_applied(struct replica *r, uint64_t size)
{
    struct pace *p = &r->pace;
    if (is_large(r, size)) {
        p->unapplied -= smaller(size, p->unapplied);
        limit_transit(p, p->unapplied);
    }
}

void pace_begin_term(struct pace *p)
{
    p->unapplied = p->in_transit = 0;
}

/* The longest backlog in the quorum that has the shortest ones. */
static uint64_t quorum_backlog(const struct replica *r)
{
    const struct replica_options *o = &r->options;
    const struct membership_conf *c = &r->membership->conf;
    uint64_t sorted[RAFT_MEMBERS_MAX] = {0};
    for (size_t i = 0; i < c->voters_count; i++) {
        const uint64_t bytes = c->voters[i] == o->member_id
                                   ? 0
                                   : o->backlog(o->host, c->voters[i]);
        size_t at = i;
        for (; at > 0 && sorted[at - 1] > bytes; at--) {
            sorted[at] = sorted[at - 1];
        }
        sorted[at] = bytes;
    }
    return raft_leads_alone(r->raft) ? 0 : sorted[c->voters_count / 2];
}

void pace_turn(struct replica *r)
{
    struct pace *p = &r->pace;
    const struct pending_table *t = &r->pending;
    if (p->in_transit == 0) {
        return;
    }
    if (t->proposed_bytes[PENDING_LARGE] + t->abandoned_bytes == 0) {
        p->unapplied = p->in_transit = 0; /* what remains was lost */
        return;
    }
    /* Measuring takes system calls, so it is done only for a waiting write. */
    const bool is_held_back =
        !list_is_empty(&t->deferred) && !pace_admits(r, 0);
    if (is_held_back && replica_leads(r) && r->options.backlog != NULL) {
        limit_transit(p, quorum_backlog(r));
    }
}

void pace_tick(struct pace *p, int64_t tick_ns)
{
    const uint64_t tick_ms = (uint64_t)(tick_ns + 999999) / 1000000;
    p->arrived = p->arrived * RECENT_MS / (RECENT_MS + tick_ms);
}
