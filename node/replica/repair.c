/* Replaces a damaged store with a snapshot from the leader (README.md).
 *
 *   DAMAGED  a check has failed; the member still applies entries and serves
 *            what is intact
 *   PAUSED   a healthy leader offers a snapshot, so the member applies nothing,
 *            and the snapshot cannot be older than its state
 *   HALTED   an entry or a flush has failed on the damage, so the member
 *            applies nothing until the store is replaced
 *
 *   damaged member -> all      DAMAGED; or WAITING and the index that it needs
 *   leader -> damaged member   OFFER
 *
 * All three are repeated with each tick and expire, so any may be lost. The log
 * and the hard state are never touched. */

#include <stdlib.h>

#include "lib/base/log.h"
#include "lib/base/must.h"
#include "node/replica/replica_internal.h"

#define REPAIR_VERSION 5 /* of the peer protocol */
/* The following are in election timeouts. */
#define EXPIRY         2  /* of a message */
#define ABSTENTION     2  /* healthy members have campaigned by then */
#define TRANSFER_PAUSE 5  /* a transfer that fails blocks writes for one */
#define BACKOFF_MAX    64 /* between snapshots for one member */

enum message { DAMAGED = 1, WAITING = 2, OFFER = 3 };

/* Another member whose store is damaged. Times are in ticks. */
struct damaged_peer {
    uint64_t member;
    uint64_t until;
    uint64_t retry_at, backoff;
    bool is_sending;
};

struct repair {
    uint64_t ticks;
    bool is_halted, is_reported;
    uint64_t offered_until;
    uint64_t transfer_at;
    struct raft_snapshot *snapshot; /* received and accepted; NULL: none */
    uint64_t count;                 /* of completed repairs */
    struct damaged_peer peers[MEMBERSHIP_MAX];
    size_t peers_count;
};

struct repair *repair_new(bool is_halted)
{
    struct repair *p = xcalloc(1, sizeof *p);
    p->is_halted = p->is_reported = is_halted;
    return p;
}

void repair_free(struct repair *p)
{
    raft_snapshot_drop(p->snapshot);
    free(p);
}

static uint64_t after(const struct replica *r, uint64_t election_timeouts)
{
    return r->repair->ticks + election_timeouts * r->options.election_ticks;
}

static void say(struct replica *r, uint64_t to, enum message type,
                uint64_t index)
{
    if (r->options.say != NULL &&
        replica_peer_version(r, to) >= REPAIR_VERSION) {
        struct buf frame = {0};
        write_u8(&frame, TOPIC_REPAIR);
        write_u8(&frame, (uint8_t)type);
        write_varint(&frame, index);
        r->options.say(r->options.host, to, &frame);
    }
}

/* --- the state of this member --- */

bool replica_is_halted(const struct replica *r)
{
    return r->repair->is_halted;
}

bool replica_is_damaged(const struct replica *r)
{
    return r->repair->is_halted || store_damage(r->store) != NULL;
}

bool replica_is_paused(const struct replica *r)
{
    const struct repair *p = r->repair;
    return p->is_halted || p->snapshot != NULL ||
           (p->ticks < p->offered_until && !replica_leads(r));
}

bool replica_may_campaign(const struct replica *r)
{
    return !replica_is_damaged(r) ||
           (r->repair->snapshot == NULL &&
            r->contact.silent_ticks >=
                (uint64_t)ABSTENTION * r->options.election_ticks);
}

uint64_t replica_repairs(const struct replica *r)
{
    return r->repair->count;
}

bool replica_halts_for(struct replica *r, enum status st)
{
    /* An entry from before the start may have been acknowledged. Without it, a
     * single member has no state that it could serve. */
    if (st != ST_CORRUPT || store_damage(r->store) == NULL ||
        (replica_is_alone(r) &&
         store_applied_index(r->store) < r->recovery.last_index)) {
        return false;
    }
    if (!r->repair->is_halted) {
        log_error("this member cannot apply writes until its damaged store is "
                  "replaced");
    }
    r->repair->is_halted = true;
    return true;
}

/* --- as the damaged member --- */

/* The previous process may have applied more than this one could. */
static uint64_t needed_index(const struct replica *r)
{
    const uint64_t applied = store_applied_index(r->store);
    return applied > r->recovery.commit ? applied : r->recovery.commit;
}

/* A member that differs from the others may have the only copy of a write. */
static bool wants_snapshot(const struct replica *r)
{
    return replica_is_damaged(r) && replica_may_serve(r) == ST_OK &&
           r->repair->snapshot == NULL;
}

static void announce(struct replica *r, uint64_t to)
{
    const bool waits =
        wants_snapshot(r) && replica_is_paused(r) && r->apply_began_ns == 0;
    say(r, to, waits ? WAITING : DAMAGED, waits ? needed_index(r) : 0);
}

static void on_offer(struct replica *r, uint64_t from)
{
    if (from == raft_leader(r->raft) && wants_snapshot(r)) {
        const bool was_paused = replica_is_paused(r);
        r->repair->offered_until = after(r, EXPIRY);
        if (!was_paused) {
            announce(r, from);
        }
    }
}

static void leave_leadership(struct replica *r)
{
    struct repair *p = r->repair;
    const uint64_t heir = replica_heir(r);
    if (heir != RAFT_NONE && p->ticks >= p->transfer_at) {
        log_warn("transferring the leadership to member %llx, because this "
                 "member's store is damaged",
                 (unsigned long long)heir);
        p->transfer_at = after(r, TRANSFER_PAUSE);
        raft_transfer_leader(r->raft, heir);
    }
}

static void tick_damaged(struct replica *r)
{
    struct repair *p = r->repair;
    if (!p->is_reported) {
        p->is_reported = true;
        log_error("%s", store_damage(r->store));
    }
    for (size_t i = 0; i < r->membership->count; i++) {
        if (r->membership->members[i].id != r->options.member_id) {
            announce(r, r->membership->members[i].id);
        }
    }
    const uint64_t leader = raft_leader(r->raft);
    if (replica_leads(r)) {
        leave_leadership(r);
    } else if (leader != RAFT_NONE &&
               membership_find(r->membership, leader) == NULL) {
        announce(r, leader); /* the list is older than the log */
    }
    if (p->is_halted && replica_is_alone(r)) {
        pending_finish_proposed(&r->pending, ST_CORRUPT);
    }
}

/* Raft ignores a snapshot whose last entry is in the log, and installs any
 * other by itself. */
bool replica_log_covers(const struct replica *r, const struct raft_snapshot *s)
{
    uint64_t term;
    return raft_term_at(r->raft, s->index, &term) == ST_OK && term == s->term;
}

void replica_offer_snapshot(struct replica *r, struct raft_snapshot *s)
{
    if (wants_snapshot(r) && raft_role(r->raft) == RAFT_FOLLOWER &&
        r->apply_began_ns == 0 && !replica_snapshot_waits(r) &&
        s->index >= needed_index(r) && s->index <= raft_commit(r->raft)) {
        r->repair->snapshot = raft_snapshot_hold(s);
        raft_allow_campaigns(r->raft, false);
    }
}

bool replica_has_repair(const struct replica *r)
{
    return r->repair->snapshot != NULL;
}

/* The store must never be ahead of the WAL. r->log has what is durable. */
const struct raft_snapshot *replica_due_repair(const struct replica *r)
{
    const struct raft_snapshot *s = r->repair->snapshot;
    struct raft_storage *log = raft_memory_storage_base(r->log);
    uint64_t term;
    return s != NULL && log->ops->term(log, s->index, &term) == ST_OK &&
                   term == s->term
               ? s
               : NULL;
}

void replica_end_repair(struct replica *r, const struct raft_snapshot *s)
{
    struct repair *p = r->repair;
    if (!p->is_reported && !replica_is_paused(r)) {
        return;
    }
    for (size_t i = 0; i < r->applies_count; i++) {
        raft_message_fini(&r->applies[i]);
    }
    r->applies_count = r->applied_entries = 0;
    raft_skip_applying(r->raft, s);
    p->is_halted = p->is_reported = false;
    p->offered_until = 0;
    p->count++;
}

enum status replica_repaired(struct replica *r, struct fault *reterr)
{
    struct raft_snapshot *s = r->repair->snapshot;
    const enum status st = replica_take_over_store(r, s, reterr);
    r->repair->snapshot = NULL;
    raft_snapshot_drop(s);
    if (r->membership->changed_index > 0) {
        replica_drop_first_entry(r); /* the change may have been skipped */
    }
    return st;
}

/* --- as another member --- */

static struct damaged_peer *find_peer(const struct replica *r, uint64_t member)
{
    for (size_t i = 0; i < r->repair->peers_count; i++) {
        if (r->repair->peers[i].member == member) {
            return &r->repair->peers[i];
        }
    }
    return NULL;
}

bool replica_peer_is_damaged(const struct replica *r, uint64_t member)
{
    return find_peer(r, member) != NULL;
}

static void send_snapshot(struct replica *r, struct damaged_peer *peer,
                          uint64_t index)
{
    struct raft_message m = {.type = RAFT_MSG_SNAPSHOT,
                             .to = peer->member,
                             .from = r->options.member_id,
                             .term = raft_term(r->raft)};
    if (store_durable_index(r->store) < index) {
        r->flush_wanted = true; /* the request is repeated */
    } else if (r->storage.ops->snapshot(&r->storage, &m.snapshot) == ST_OK) {
        peer->is_sending = true;
        r->options.send(r->options.host, &m);
    }
}

static void on_damaged(struct replica *r, uint64_t from, enum message type,
                       uint64_t index)
{
    struct repair *p = r->repair;
    struct damaged_peer *peer = find_peer(r, from);
    if (peer == NULL && p->peers_count < count_of(p->peers) &&
        membership_find(r->membership, from) != NULL) {
        peer = &p->peers[p->peers_count++];
        *peer = (struct damaged_peer){.member = from, .backoff = 1};
    }
    if (peer == NULL) {
        return;
    }
    peer->until = after(r, EXPIRY);
    if (!replica_leads(r) || replica_is_damaged(r) || r->disk_full ||
        replica_may_serve(r) != ST_OK || p->ticks < peer->retry_at) {
        return;
    }
    say(r, from, OFFER, 0);
    if (type == WAITING && !peer->is_sending) {
        send_snapshot(r, peer, index);
    }
}

/* The pause lets a member that cannot store a snapshot catch up. */
void replica_note_snapshot_sent(struct replica *r, uint64_t member)
{
    struct damaged_peer *peer = find_peer(r, member);
    if (peer != NULL && peer->is_sending) {
        peer->is_sending = false;
        peer->retry_at = after(r, peer->backoff);
        peer->backoff *= peer->backoff < BACKOFF_MAX ? 2 : 1;
    }
}

/* --- both --- */

void replica_hear_about_repair(struct replica *r, uint64_t from,
                               struct reader *in)
{
    const uint8_t type = read_u8(in);
    const uint64_t index = read_varint(in);
    if (!reader_done(in)) {
        return;
    }
    if (type == OFFER) {
        on_offer(r, from);
    } else if (type == DAMAGED || type == WAITING) {
        on_damaged(r, from, (enum message)type, index);
    }
}

void replica_tick_repair(struct replica *r)
{
    struct repair *p = r->repair;
    p->ticks++;
    for (size_t i = p->peers_count; i-- > 0;) {
        if (p->ticks >= p->peers[i].until) {
            p->peers[i] = p->peers[--p->peers_count];
        }
    }
    if (replica_is_damaged(r)) {
        tick_damaged(r);
    }
}
